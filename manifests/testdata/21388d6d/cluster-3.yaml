apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: default}
spec:
  nodes:
    - {id: n1, host: 127.0.0.1, port: 9101}
    - {id: n2, host: 127.0.0.1, port: 9102}
    - {id: n3, host: 127.0.0.1, port: 9103, stopped: false, decommission: false, labels: {}}
  shards: 4
  replicationFactor: 3
  dataRoot: .data
  restartPolicy: Always
  backoff: {initial: 1s, max: 60s}
  terminationGracePeriod: 10s
  autoCreateTopics: true
  electionTimeout: 1s
  hotLog: 1GiB
  memory: 512MiB
  dedupIds: 1000000
  faultInjection: false
