# Alerts for Prometheus. docs/operate/monitoring.md says how to scrape the broker, and names the two jobs.
# It also says how to point the runbook URLs at your own copy of the manual.
groups:
  - name: polylog-nodes
    rules:
      - alert: PolylogNodeDown
        expr: up{job="polylog"} == 0 or polylog_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or not ready."
          description: If the process is running, 'polylog ready' shows the cause. Otherwise, check the last line of its log, fix the cause and restart it.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognodedown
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
          summary: "A Polylog node is missing. {{ $labels.namespace }} {{ $labels.service }}"
          description: Look for a missing or pending pod. 'polylog cluster status' shows which node is affected.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognodeisgone
      - alert: PolylogNoMajority
        expr: polylog_cluster_available == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority and rejects writes."
          description: "'polylog cluster status' lists the missing nodes. Start them, or fix the network. If most disks are permanently lost, read the runbook first."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognomajority
      - alert: PolylogNoFailureTolerated
        expr: polylog_cluster_tolerated_failures == 0 and polylog_cluster_available == 1 and polylog_cluster_nodes > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} cannot tolerate another node failure."
          description: Do not stop any more nodes. 'polylog cluster status' shows the missing node or replica.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognofailuretolerated
      - alert: PolylogClockIsWrong
        expr: abs(polylog_cluster_clock_offset_seconds) > 1 or abs(polylog_time_seconds - timestamp(polylog_time_seconds)) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          description: Check time synchronization (NTP) on this machine and on the Prometheus server.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogclockiswrong
      - alert: PolylogDiskFull
        expr: polylog_log_disk_full == 1 or polylog_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Publishers on {{ $labels.instance }} are blocked because a disk is full."
          description: Check disk usage with 'polylog disk'. Let consumers catch up, run 'polylog queue purge', lower retention, or enlarge the disk.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskfull
      - alert: PolylogDiskFillsUp
        expr: predict_linear(polylog_disk_free_bytes[1h], 6 * 3600) < polylog_disk_free_min_bytes or ignoring (kind) polylog_problems_by_kind{kind="disk"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be full within six hours."
          description: Check disk usage with 'polylog disk'. Let consumers catch up, lower retention, or enlarge the disk.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskfillsup
      - alert: PolylogLogDamaged
        expr: polylog_log_damaged_files > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} is damaged."
          description: A cluster recovers automatically, so keep its nodes running. For a single node, stop it, copy its data directory, and run 'polylog check -repair', which drops the damaged messages. Check the disk.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloglogdamaged
      - alert: PolylogDiskReturnsWrongData
        expr: increase(polylog_log_healed_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repaired damaged files."
          description: Check the disk, and replace it if this happens again.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskreturnswrongdata
      - alert: PolylogDiskIsSlow
        expr: quantile_over_time(0.5, polylog_cluster_slow_sync_seconds[10m]) >= 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}, which can delay confirms on all nodes."
          description: Move other workloads off the disk, or use a faster disk.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskisslow
      - alert: PolylogNearItsWriteLimit
        # Without a majority, writes wait all the time. PolylogNoMajority tells of that.
        expr: rate(polylog_busy_seconds_total[5m]) > 0.7 unless ignoring (stage) polylog_cluster_available == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is busy {{ $labels.stage }} for {{ $value | humanizePercentage }} of the time."
          description: Enable batching and compression in the busiest publishers. Adding nodes does not help.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognearitswritelimit
      - alert: PolylogNearItsProcessorLimit
        # Other programs have the first two metrics as well.
        expr: rate(process_cpu_seconds_total[5m]) / go_sched_gomaxprocs_threads > 0.7 and polylog_ready
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "CPU usage of {{ $labels.instance }} is {{ $value | humanizePercentage }}."
          description: Add CPU cores, or spread the clients over more nodes.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognearitsprocessorlimit
      - alert: PolylogConfirmsAreSlow
        # The median tells of a full link or a slow disk while no stage looks busy.
        expr: >-
          histogram_quantile(0.99, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.25 or
          histogram_quantile(0.5, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Confirm latency on {{ $labels.instance }} is {{ $value | humanizeDuration }} or more."
          description: Check the disk. In a cluster, 'polylog cluster status' reports slow disks and network partitions.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogconfirmsareslow
      - alert: PolylogClientsWaitForMemory
        expr: polylog_memory_waiting > 0 or increase(polylog_memory_evictions_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} are waiting for memory, or were disconnected to free it."
          description: Under Clients in the web UI, look for clients that have stopped reading or send very large messages, or raise limits.memory.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogclientswaitformemory
      - alert: PolylogStateNearItsLimit
        expr: polylog_memory_state_bytes > 0.875 * polylog_memory_state_limit_bytes or increase(polylog_memory_state_refusals_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at or near its memory limit for queues, subscriptions and groups."
          description: Delete unused queues, topics and sessions, or raise limits.memory.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogstatenearitslimit
      - alert: PolylogConnectionsRefused
        expr: increase(polylog_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting {{ $labels.protocol }} connections because a limit was reached."
          description: Look for a client that leaks connections, or raise the limit shown in the broker's log.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogconnectionsrefused
      - alert: PolylogCertificateExpires
        expr: polylog_tls_expiry_days < 14
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.setting }} of {{ $labels.instance }} expires in {{ $value | humanize }} days."
          description: Replace the certificate file. The broker reloads it without a restart.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogcertificateexpires
      - alert: PolylogUpgradeIsUnfinished
        expr: polylog_problems_by_kind{kind="releases"} > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} has been running mixed versions for two hours."
          description: Finish the upgrade. Offline members must also be upgraded or removed.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogupgradeisunfinished
      - alert: PolylogProblem
        # The kinds that are left out have alerts of their own.
        expr: polylog_problems_by_kind{kind!~"node|majority|tolerance|disk|log|damage|memory|connections|certificate|bucket|releases|link"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a problem of kind {{ $labels.kind }}."
          description: Run 'polylog status' or open the web UI for details and advice.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogproblem

  - name: polylog-tier
    rules:
      - alert: PolylogUploadsFallBehind
        expr: min_over_time(polylog_tier_waiting_bytes[30m]) > 2^30 or min_over_time(polylog_tier_uploads_blocked[15m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is falling behind in offloading records to the bucket, so disk usage is growing."
          description: Check 'polylog tier status'. If it shows no errors, upload throughput is lower than publish throughput.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloguploadsfallbehind
      - alert: PolylogBucketFails
        expr: polylog_problems_by_kind{kind="bucket"} > 0 or ignoring (kind) increase(polylog_tier_reads_failed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem with the bucket."
          description: Check 'polylog tier status'. Until this is fixed, reads of remote records may block, and direct topics may fall back to the log.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogbucketfails
      - alert: PolylogObjectsMissing
        expr: polylog_tier_missing_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "The bucket has lost {{ $value }} objects with live records."
          description: Disable any lifecycle rules on the bucket. 'polylog tier check' lists the missing objects. Restore them, or delete their records with 'polylog tier give-up'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogobjectsmissing
      - alert: PolylogBucketHasAnotherOwner
        expr: polylog_tier_foreign_owner == 1
        labels: {severity: critical}
        annotations:
          summary: "Another copy of the log of {{ $labels.instance }} owns the bucket, and may delete objects that this one needs."
          description: Stop one of the two brokers, and run 'polylog tier adopt' on the one that you keep.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogbuckethasanotherowner
      - alert: PolylogSnapshotIsOld
        expr: polylog_tier_snapshot_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "Disaster recovery from the bucket would lose the last {{ $value | humanizeDuration }}."
          description: "'polylog tier status' shows why snapshots are failing. Raise this threshold if tier.snapshot_interval is over 15m."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogsnapshotisold
      - alert: PolylogStandbyIsBehind
        expr: polylog_standby_snapshot_age_seconds > 120 or up{job="polylog-standby"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} is down or more than two minutes behind."
          description: "Read the standby's output, and run 'polylog tier status' on the primary."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogstandbyisbehind

  - name: polylog-messages
    rules:
      - alert: PolylogQueueWithoutConsumers
        # A delay queue needs no consumer, and a worker that polls with basic.get counts as none.
        expr: >-
          polylog_queue_backlog_messages > 0 and rabbitmq_queue_consumers == 0 unless polylog_queue_is_delay
          unless on (namespace, service, vhost, queue)
          (increase(rabbitmq_queue_get_ack_total[5m]) > 0 and increase(rabbitmq_queue_messages_acked_total[5m]) > 0 or increase(rabbitmq_queue_get_total[5m]) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} has {{ $value }} messages and no consumers."
          description: Start its consumers. If it holds dead letters, inspect them with 'polylog queue peek'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogqueuewithoutconsumers
      - alert: PolylogQueueGrows
        expr: polylog_queue_backlog_messages > 10000 and deriv(polylog_queue_backlog_messages[15m]) > 0 unless polylog_queue_is_delay
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue depth of {{ $labels.queue }} in vhost {{ $labels.vhost }} is {{ $value }} and growing."
          description: Use 'polylog topic show' to check whether the queue is paused or its consumers are stuck. Restart or add consumers. 'polylog queue purge' deletes the backlog.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogqueuegrows
      - alert: PolylogGroupFallsBehind
        expr: polylog_group_lag_records > 10000 and deriv(polylog_group_lag_records[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer lag of group {{ $labels.group }} on {{ $labels.topic }} is {{ $value }} records and growing."
          description: Inspect the group with 'polylog group show'. Add consumers to the group, or partitions to the topic.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloggroupfallsbehind
      - alert: PolylogTransactionStaysOpen
        expr: polylog_transaction_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "An open Kafka transaction has blocked consumers on {{ $labels.instance }} for {{ $value | humanizeDuration }}."
          description: Find it with 'kafka-transactions.sh list'. Restart its producer, or abort the transaction.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogtransactionstaysopen
      - alert: PolylogMessagesUnroutable
        expr: increase(polylog_amqp_unbound_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping unroutable messages."
          description: Find the exchange that has fewer messages out than in. Bind a queue, or give it an alternate exchange.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesunroutable
      - alert: PolylogLinkWaits
        expr: polylog_problems_by_kind{kind="link"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A shovel, federation link or MQTT bridge on {{ $labels.instance }} is not forwarding messages."
          description: "'polylog link list' shows the cause and the backlog. The link resumes automatically once the cause is fixed."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloglinkwaits
      - alert: PolylogMessagesGivenUp
        expr: increase(polylog_queue_over_limit_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages on {{ $labels.instance }} have exceeded their delivery limit."
          description: Find the dead-letter queues under Failed in the web UI. Inspect them with 'polylog queue peek', fix the consumer, and run 'polylog queue redrive'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesgivenup
      - alert: PolylogMessagesDropped
        # A series begins with its first message, which increase() does not see.
        expr: >-
          increase(polylog_queue_dropped_total{reason!="expired"}[15m]) > 0 or
          polylog_queue_dropped_total{reason!="expired"} > 0 unless polylog_queue_dropped_total{reason!="expired"} offset 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} is dropping messages ({{ $labels.reason }})."
          description: Fix or add consumers, or raise the length limit. Set a dead-letter exchange to keep such messages.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesdropped
      - alert: PolylogMessagesDoNotFit
        expr: >-
          increase(polylog_topic_invalid_messages_total[15m]) > 0 or
          polylog_topic_invalid_messages_total > 0 unless polylog_topic_invalid_messages_total offset 15m
        labels: {severity: warning}
        annotations:
          summary: "Messages for {{ $labels.topic }} in vhost {{ $labels.vhost }} are failing schema validation ({{ $labels.outcome }})."
          description: "'polylog schema invalid' shows the errors. Fix the publisher, or register its schema."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesdonotfit
