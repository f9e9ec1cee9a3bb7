# Prometheus alert rules for Wiber: load this file under rule_files in prometheus.yml.
# A test checks the metrics and labels against those of a running cluster.
groups:
  - name: wiber-cluster # from the controller
    rules:
      - alert: WiberNoQuorum
        expr: min by (cluster) (wiber_controller_cluster_condition{condition="QuorumAvailable"}) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has no quorum: publishes fail"
          description: "Fewer than a majority of the nodes are ready. Run `wiberctl get nodes` and start the nodes that are down. See docs/troubleshooting/nodes.md#the-majority-is-gone"
      - alert: WiberClusterDegraded
        expr: wiber_controller_cluster_condition{condition="Degraded"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} runs without some of its nodes"
          description: "Another failure may cost the majority. Run `wiberctl get nodes` to see which node is not ready, and why. See docs/troubleshooting/nodes.md#a-node-dies"
      - alert: WiberNodeRestarting
        expr: increase(wiber_controller_node_restarts_total[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} keeps restarting"
          description: "The last lines of the previous process say why it ended: `wiberctl logs {{ $labels.node }} -p`. See docs/troubleshooting/nodes.md#a-node-dies"
      - alert: WiberControllerErrors
        expr: sum by (kind) (rate(wiber_controller_reconcile_errors_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller fails to manage a {{ $labels.kind }}"
          description: "The controller retries. Its log, controller.log in its state folder, has the error. See docs/monitoring.md#logs"
      - alert: WiberControllerDown
        expr: absent(wiber_controller_info)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The controller does not answer"
          description: "The nodes keep running, but nodes that crash are not restarted. Start the controller again with `wiberctl up`. See docs/troubleshooting/nodes.md#the-controller-dies"

  - name: wiber-nodes # from each node
    rules:
      - alert: WiberPublishErrors
        expr: sum by (instance, result) (rate(wiber_publishes_total{result=~"NO_QUORUM|TIMEOUT|BUSY|INTERNAL"}[5m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Publishes through {{ $labels.instance }} fail with {{ $labels.result }}"
          description: "After TIMEOUT and INTERNAL the outcome is unknown: publish again with the same id. The other codes mean that nothing was written. See docs/troubleshooting/clients.md#a-publish-is-refused"
      - alert: WiberPublishSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(wiber_publish_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The slowest 1 % of publishes through {{ $labels.instance }} take over {{ $value | humanizeDuration }}"
          description: "Compare wiber_log_sync_seconds of the nodes: a slow disk shows there. Otherwise look at the processors and the network. Set the threshold to what your clients need. See docs/capacity.md#choose-a-disk"
      - alert: WiberLeaderChanges
        expr: max by (group) (increase(wiber_group_leader_changes_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The leader of group {{ $labels.group }} changes often"
          description: "The nodes lose contact with each other, or a machine is overloaded. Look for `peer not connected` in the output of `wiberctl logs --since 10m`. See docs/troubleshooting/nodes.md#a-node-is-suspect"
      - alert: WiberFollowerLag
        expr: max by (group, follower) (wiber_group_follower_lag) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.follower }} is {{ $value }} entries behind in group {{ $labels.group }}"
          description: "The node is down, or its disk or network is too slow. Run `wiberctl describe node {{ $labels.follower }}`. See docs/troubleshooting/nodes.md#a-node-hangs"
      - alert: WiberLinkDown
        expr: wiber_link_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to {{ $labels.peer }}"
          description: "If {{ $labels.peer }} runs, check the network and firewall between the two peer ports (port + 100). See docs/troubleshooting/nodes.md#a-node-is-suspect"
      - alert: WiberClockUncertain
        expr: wiber_clock_eps_microseconds == -1 or wiber_clock_eps_microseconds > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The time of {{ $labels.instance }} is uncertain"
          description: "Message times may be wrong; order and offsets are not affected. `wiberctl time` lists the clocks. Check chrony or ntpd, and that UDP reaches the peer ports. See docs/troubleshooting/nodes.md#clocks"
      - alert: WiberSlowSubscriber
        expr: increase(wiber_slow_subscriptions_total[10m]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} ended a subscription because its client read too slowly"
          description: "No message is lost: the client can subscribe again from the offset in the error message. See docs/troubleshooting/clients.md#a-subscriber-is-too-slow"
      - alert: WiberConsumerLag
        expr: max by (consumer_group) (wiber_consumer_group_lag_seconds) > 900 or max by (consumer_group) (wiber_consumer_group_lag_messages) > 100000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.consumer_group }} is behind"
          description: "Its consumers are stopped or too slow, or do not commit. Set the thresholds to what the group needs. See docs/troubleshooting/clients.md#a-consumer-group-is-behind"
      - alert: WiberConsumerLagUnknown
        expr: max by (consumer_group) (wiber_consumer_group_unknown_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The lag of consumer group {{ $labels.consumer_group }} is unknown in {{ $value }} partitions"
          description: "A committed offset is past the end of its partition, or the coordinator cannot read the partition. See docs/troubleshooting/clients.md#a-consumer-group-is-behind"
      - alert: WiberDiskSpaceLow
        expr: wiber_data_folder_free_bytes < 5e9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left"
          description: "A node stores no messages when its disk is full. Set a retention, make room, or enlarge the file system. See docs/troubleshooting/data.md#the-disk-is-full-or-fails"
      - alert: WiberDiskFullSoon
        expr: predict_linear(wiber_data_folder_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within 4 hours"
          description: "At the rate of the last hour. A node stores no messages when its disk is full: make room, enlarge the file system, or publish less. See docs/troubleshooting/data.md#the-disk-is-full-or-fails"
      - alert: WiberDataDamaged
        expr: wiber_damaged_files > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} is damaged"
          description: "The disk has changed data. The other nodes still have it. See docs/troubleshooting/data.md#data-is-damaged"
      - alert: WiberDataRepaired
        expr: increase(wiber_repaired_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired damaged files"
          description: "The disk has changed data: check it. See docs/troubleshooting/data.md#data-is-damaged"
