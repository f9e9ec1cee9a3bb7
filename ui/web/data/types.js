// lazy: the JSON of the controller's API, for the type checker. No module loads this file. The Go
// types in manifests/v1alpha1 and topics/nodestatus explain the fields.

/**
 * @typedef {{name: string, namespace?: string, uid?: string, generation?: number, resourceVersion?: string, labels?: Record<string, string>, annotations?: Record<string, string>}} Metadata
 * @typedef {{type: string, status: string, reason: string, message: string, observedGeneration?: number, lastTransitionTime?: string}} Condition
 * @typedef {{port: number, peerPort: number, httpPort: number, kafkaPort: number, kafkaInternalPort?: number}} Ports
 * @typedef {Ports & {id: string, host: string, kafkaAdvertise?: string, stopped?: boolean}} NodeSpec
 * @typedef {{state: 'joining' | 'leaving' | 'unlisted', percent?: number, waiting?: string}} Membership
 * @typedef {{phase?: string, reason?: string, pid?: number, elsewhere?: boolean, version?: string, program?: string, revision?: number, outdated?: boolean, leaderOf?: string[], ports?: Ports, membership?: Membership, conditions?: Condition[]}} NodeStatus
 * @typedef {{metadata: Metadata, spec: NodeSpec, status?: NodeStatus}} Node
 * @typedef {{revision: number, phase: string, updated: number, total: number, node?: string, paused?: boolean, message?: string}} RolloutStatus
 * @typedef {{revision: number, creationTimestamp: string, cause: string, version?: string}} Revision
 * @typedef {{observedGeneration?: number, conditions?: Condition[], rollout?: RolloutStatus}} ClusterStatus
 * @typedef {{metadata: Metadata, spec: {nodes?: NodeSpec[], nodeTemplate?: object, shards: number, replicationFactor?: number, allowFaults?: boolean, dataRoot: string}, status?: ClusterStatus}} Cluster
 * @typedef {{cpu?: number, memoryBytes?: number, messagesPerSecond?: number, publishMicros?: {p99: number}}} Load
 */

/**
 * @typedef {{topic: string, partition: number, committed?: number, first: number, next: number, lag?: number, lagSeconds?: number}} GroupPartition
 * @typedef {{lag: number, lagUnknown?: boolean, members: {id: string}[], partitions: GroupPartition[]}} GroupStatus
 * @typedef {{metadata: Metadata, status: GroupStatus}} Group
 * @typedef {{offsets: {topic: string, partition: number, old?: number, new: number, lag: number}[]}} GroupReset
 */

/**
 * @typedef {{action: string, nodes?: string[], leaderOf?: string, duration?: string, peers?: string[], oneWay?: boolean, delay?: string, request?: string, topic?: string, count?: number, error?: string}} FaultSpec
 * @typedef {{metadata: Metadata, spec: FaultSpec, status?: {phase?: string, nodes?: string[], endsAt?: string, hits?: number, message?: string}}} Fault
 */

/**
 * @typedef {object} ObjectPlan
 * @property {string} result
 * @property {{field: string, old?: string, new?: string}[]} [changes]
 * @property {{action: string, node: string, reason: string, host?: string}[]} [actions]
 * @property {{action: 'join' | 'leave', node: string, shards: number, bytes?: number}[]} [moves]
 * @property {number} [bytesToCopy]
 * @property {{before: number, during: number, after: number}} [tolerance]
 * @property {{before: number, after: number}} [featureLevel]
 * @property {{topic: string, messages: number, bytes: number, stored: number, gaps?: boolean}[]} [removals]
 * @property {string[]} [blocked]
 * @property {string[]} [warnings]
 */

/**
 * @typedef {object} Explanation
 * @property {string} time
 * @property {string} state
 * @property {boolean} healthy
 * @property {string} summary
 * @property {{node?: string, message: string}[]} [causes]
 * @property {{action: string, node: string, reason: string, at?: string}[]} [next]
 * @property {{at: string, answered: boolean, ready: boolean, message?: string, misses?: number}} [probe]
 * @property {ShardState} [shard]
 * @property {{involvedObject: {name: string}, type: string, reason: string, message: string, lastTimestamp: string}[]} [events]
 * @property {{text: string, command?: string}[]} [advice]
 */

/**
 * @typedef {object} ShardState
 * @property {{node: string, role: string, term: number, applied: number, behind?: number, problem?: string}[]} replicas
 * @property {{at: string, term: number, leader: string, message: string}[]} [elections]
 */

/**
 * @typedef {{field?: string, line?: number, message: string}} FieldError
 * @typedef {Error & {status?: number, code?: string, causes?: FieldError[]}} Failure an ApiError of api.js
 */

/**
 * @template T
 * @typedef {{value: T, peek(): T}} Signal
 */

/** @typedef {unknown} View what html`…` returns */

export {};
