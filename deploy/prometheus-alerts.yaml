# Alerts for Prometheus. docs/monitoring.md says how to scrape the broker, and names the two jobs.
groups:
  - name: polylog-nodes
    rules:
      - alert: PolylogNodeDown
        expr: up{job="polylog"} == 0 or polylog_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no clients."
          description: If the process runs, /readyz says why. Otherwise start it again.
      - alert: PolylogNodeIsGone
        # A pod that is gone is no target, so PolylogNodeDown cannot see it. The other nodes miss it.
        # If none is left, only its past tells of a cluster.
        expr: |-
          (group by (namespace, service) (polylog_cluster_live_nodes < polylog_cluster_nodes) unless on (namespace, service) up{job="polylog"} == 0)
          or (group by (namespace, service) (last_over_time(up{job="polylog"}[6h])) unless on (namespace, service) up{job="polylog"})
          or (absent(up{job="polylog"}) unless on () last_over_time(up{job="polylog"}[6h]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A node of Polylog is gone. {{ $labels.namespace }} {{ $labels.service }}"
          description: Look for a pod that is missing or pending. 'polylog cluster status' names the node.
      - alert: PolylogNoMajority
        expr: polylog_cluster_available == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to a majority, and takes no writes."
          description: Start the stopped nodes or mend the network. 'polylog cluster status' names those that are missing.
      - alert: PolylogClockIsWrong
        expr: abs(polylog_cluster_clock_offset_seconds) > 1 or abs(polylog_time_seconds - timestamp(polylog_time_seconds)) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          description: Check the time service of the machine, and of the one that Prometheus runs on.
      - alert: PolylogDiskFull
        expr: polylog_log_disk_full == 1 or polylog_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A full disk blocks the publishers of {{ $labels.instance }}."
          description: Let consumers catch up, purge or delete what is not needed, lower retention, or enlarge the disk.
      - alert: PolylogDiskFillsUp
        expr: predict_linear(polylog_disk_free_bytes[1h], 6 * 3600) < polylog_disk_free_min_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of {{ $labels.instance }} is full within six hours."
          description: Look for a queue that grows, or a topic that retains too much.
      - alert: PolylogLogDamaged
        expr: polylog_log_damaged_files > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} is damaged."
          description: Check the disk. A member of a cluster heals from the others; a single node needs 'polylog check -repair' or a backup.
      - alert: PolylogDiskReturnsWrongData
        expr: increase(polylog_log_healed_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has healed damaged files."
          description: Check the disk, and replace it if this happens again.
      - alert: PolylogNearItsWriteLimit
        # Without a majority, writes wait all the time. PolylogNoMajority tells of that.
        expr: rate(polylog_busy_seconds_total[5m]) > 0.7 unless ignoring (stage) polylog_cluster_available == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is busy {{ $labels.stage }} for {{ $value | humanizePercentage }} of the time."
          description: More nodes do not help. docs/sizing.md says what does for each stage, and how to split vhosts over clusters.
      - alert: PolylogNearItsProcessorLimit
        # Other programs have the first two metrics as well.
        expr: rate(process_cpu_seconds_total[5m]) / go_sched_gomaxprocs_threads > 0.7 and polylog_ready
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its cores."
          description: Give it more cores, or spread the clients over more nodes. See docs/sizing.md.
      - alert: PolylogConfirmsAreSlow
        # The median tells of a full link or a slow disk while no stage looks busy.
        expr: >-
          histogram_quantile(0.99, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.25 or
          histogram_quantile(0.5, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, confirms take {{ $value | humanizeDuration }} or more."
          description: Check the disk, and in a cluster the disks and links of all nodes. See docs/sizing.md.
      - alert: PolylogClientsWaitForMemory
        expr: polylog_memory_waiting > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} wait for memory."
          description: Look for clients that do not read or that send very large messages, or raise limits.memory.
      - alert: PolylogStateNearItsLimit
        expr: polylog_memory_state_bytes > 0.875 * polylog_memory_state_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse new queues, subscriptions and groups."
          description: Delete unused queues, topics and sessions, or raise limits.memory.
      - alert: PolylogConnectionsRefused
        expr: increase(polylog_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $labels.protocol }} connections, because their limit is reached."
          description: Look for a client that leaks connections, or raise the limit that the broker's log names.
      - alert: PolylogCertificateExpires
        expr: polylog_tls_expiry_days < 14
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.setting }} of {{ $labels.instance }} has {{ $value | humanize }} days left."
          description: Replace the file. The broker reads it again without a restart.
      - alert: PolylogUpgradeIsUnfinished
        expr: polylog_problems_by_kind{kind="releases"} > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} has run different releases for two hours."
          description: Finish the upgrade. Members that are offline count too, until they are upgraded or removed.
      - alert: PolylogProblem
        # The kinds that are left out have alerts of their own.
        expr: polylog_problems_by_kind{kind!~"node|majority|tolerance|disk|log|damage|memory|connections|certificate|bucket|releases"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem of the kind {{ $labels.kind }}."
          description: The overview of the web page names what it concerns, and the next step. docs/problems.md lists the kinds.

  - name: polylog-tier
    rules:
      - alert: PolylogUploadsFallBehind
        expr: min_over_time(polylog_tier_waiting_bytes[30m]) > 2^30 or min_over_time(polylog_tier_uploads_blocked[15m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not get its old records into the bucket, so the disks fill."
          description: "'polylog tier status' says why. If nothing fails, the bucket is slower than the publishers."
      - alert: PolylogBucketFails
        expr: increase(polylog_tier_requests_failed_total[5m]) > 0 or increase(polylog_tier_reads_failed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests of {{ $labels.instance }} to the bucket fail."
          description: The node's log has the bucket's answer. Readers of remote records wait meanwhile.
      - alert: PolylogObjectsMissing
        expr: polylog_tier_missing_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "The bucket has lost {{ $value }} objects with live records."
          description: "'polylog tier check' names them. Put them back, and look for a lifecycle rule on the bucket."
      - alert: PolylogBucketHasAnotherOwner
        expr: polylog_tier_foreign_owner == 1
        labels: {severity: critical}
        annotations:
          summary: "Another copy of the log of {{ $labels.instance }} owns the bucket, and may delete objects that this one needs."
          description: Stop the other copy, and run 'polylog tier adopt' on the one that is to go on.
      - alert: PolylogSnapshotIsOld
        expr: polylog_tier_snapshot_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "A restore from the bucket would lose the last {{ $value | humanizeDuration }}."
          description: "'polylog tier status' says why no snapshot is made. Raise this threshold if tier.snapshot_interval is over 15m."

  - name: polylog-messages
    rules:
      - alert: PolylogQueueWithoutConsumers
        expr: polylog_queue_backlog_messages > 0 and rabbitmq_queue_consumers == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} messages wait in {{ $labels.queue }} of vhost {{ $labels.vhost }}, which has no consumer."
          description: Start its consumers. If it holds dead letters, look at them with 'polylog queue peek'.
      - alert: PolylogQueueGrows
        expr: polylog_queue_backlog_messages > 10000 and deriv(polylog_queue_backlog_messages[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} of vhost {{ $labels.vhost }} has {{ $value }} messages, and grows."
          description: Its consumers are too few, too slow or stuck.
      - alert: PolylogGroupFallsBehind
        expr: polylog_group_lag_records > 10000 and deriv(polylog_group_lag_records[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}, and falls further behind."
          description: Look at it with 'polylog group show'. It needs more members, or the topic more partitions.
      - alert: PolylogMessagesUnroutable
        expr: increase(rabbitmq_global_messages_unroutable_dropped_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops messages that no queue is bound for."
          description: Look for an exchange whose publish_out is below its publish_in. Bind a queue, or give it an alternate exchange.
      - alert: PolylogMessagesGivenUp
        expr: increase(polylog_queue_over_limit_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages on {{ $labels.instance }} have failed more often than their delivery limit."
          description: polylog_queue_dead_lettered_total and polylog_queue_dropped_total name the queues.
