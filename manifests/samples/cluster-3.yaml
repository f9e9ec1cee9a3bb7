# The built-in cluster, which "wiberctl up" starts, with all settings and their
# default values. It stays available while two of the three nodes are running.
apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: default}
spec:
  nodes:                        # or: replicas: 3  (n1..n3 on 127.0.0.1, client ports 9101..)
    - {id: n1, host: 127.0.0.1, port: 9101}
    - {id: n2, host: 127.0.0.1, port: 9102, kafkaPort: 9402}   # for Kafka clients; behind a forwarded port, add kafkaAdvertise: "HOST:PORT"
    - {id: n3, host: 127.0.0.1, port: 9103, stopped: false, labels: {}}
  shards: 4                     # data shards; cannot be changed later
  # replicationFactor: 3        # follows the number of nodes; no other value is supported yet
  dataRoot: .data               # relative to the current folder; cannot be changed later
  restartPolicy: Always         # Always | OnFailure | Never
  backoff: {initial: 1s, max: 60s}
  terminationGracePeriod: 10s
  # livenessTimeout: 30s        # a node that makes no progress for this long is killed and restarted; 0s: never
  autoCreateTopics: true
  # autoCreatePartitions: 1     # of a topic that its first publish creates
  # initialRebalanceDelay: 0s   # how long an empty consumer group waits for more members
  electionTimeout: 1s
  dedupIds: 1000000             # message ids that a shard remembers, about 40 bytes each, and a tenth as many producers
  retention: {}                 # each limit applies to topics that do not set it; {age: 7d, bytes: 10GB} removes older messages
  scrubInterval: 168h           # the time in which a node reads all of its data once, to find damage on the disk; 0s: never
  memory: 1GiB                  # how much memory each node should use at most, at least 128MiB
  segmentSize: 64MiB            # of the files of a node's log, 1MiB to 1GiB; disk space is freed one file at a time
  # allowFaults: false          # whether admin may inject faults; not for production
  # access:                     # permissions of clients other than admin; a change needs no restart
  #   - {name: billing, write: 'orders.*'}
  #   - {name: dashboards, read: '*'}
