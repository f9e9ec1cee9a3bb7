apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: single}
spec:
  nodes:
    - {id: n1, host: 127.0.0.1, port: 9111}
  dataRoot: .data/single
