# A cluster of five nodes on this machine. It stays available while three of them are
# running. Every node has a copy of every shard. It has its own ports and folder, so it
# can run next to the built-in cluster.
apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: five}
spec:
  nodes:
    - {id: n1, host: 127.0.0.1, port: 9121}
    - {id: n2, host: 127.0.0.1, port: 9122}
    - {id: n3, host: 127.0.0.1, port: 9123}
    - {id: n4, host: 127.0.0.1, port: 9124}
    - {id: n5, host: 127.0.0.1, port: 9125}
  dataRoot: .data/five
