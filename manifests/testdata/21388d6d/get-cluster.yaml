apiVersion: wiber.dev/v1alpha1
kind: ClusterList
items:
  - apiVersion: wiber.dev/v1alpha1
    kind: Cluster
    metadata:
      name: default
      uid: 31ca1c1c-3e8b-46d6-8f0c-780cf2eba20a
      generation: 1
      resourceVersion: "35"
      creationTimestamp: "2026-12-26T15:43:10Z"
    spec:
      nodes:
        - id: n1
          host: 127.0.0.1
          port: 9101
          peerPort: 9201
          httpPort: 9301
          kafkaPort: 9401
          stopped: false
          decommission: false
        - id: n2
          host: 127.0.0.1
          port: 9102
          peerPort: 9202
          httpPort: 9302
          kafkaPort: 9402
          stopped: false
          decommission: false
        - id: n3
          host: 127.0.0.1
          port: 9103
          peerPort: 9203
          httpPort: 9303
          kafkaPort: 9403
          stopped: false
          decommission: false
      shards: 4
      replicationFactor: 3
      dataRoot: /var/lib/wiber
      restartPolicy: Always
      backoff:
        initial: 1s
        max: 1m
      terminationGracePeriod: 10s
      autoCreateTopics: true
      electionTimeout: 1s
      hotLog: 1GiB
      memory: 512MiB
      dedupIds: 1000000
      faultInjection: false
    status:
      observedGeneration: 1
      nodes: 3
      readyNodes: 3
      conditions:
        - type: Ready
          status: "True"
          observedGeneration: 1
          lastTransitionTime: "2026-12-26T15:43:11Z"
          reason: Ready
          message: 3 of 3 nodes are ready
        - type: Progressing
          status: "False"
          observedGeneration: 1
          lastTransitionTime: "2026-12-26T15:43:11Z"
          reason: Settled
          message: ""
        - type: Degraded
          status: "False"
          observedGeneration: 1
          lastTransitionTime: "2026-12-26T15:43:11Z"
          reason: Healthy
          message: ""
        - type: QuorumAvailable
          status: "True"
          observedGeneration: 1
          lastTransitionTime: "2026-12-26T15:43:11Z"
          reason: Quorum
          message: a quorum is 2 of 3 nodes
