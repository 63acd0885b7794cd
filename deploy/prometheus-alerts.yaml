# Alerts for Prometheus. docs/monitoring.md says how to scrape the broker, and names the two jobs.
# It also says how to point the runbook URLs at your own copy of the manual.
groups:
  - name: polylog-nodes
    rules:
      - alert: PolylogNodeDown
        expr: up{job="polylog"} == 0 or polylog_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no clients."
          description: If the process runs, 'polylog ready' says why. Otherwise the last line of its log does. Fix that, and start it.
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
          summary: "A node of Polylog is gone. {{ $labels.namespace }} {{ $labels.service }}"
          description: Look for a pod that is missing or pending. 'polylog cluster status' names the node.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognodeisgone
      - alert: PolylogNoMajority
        expr: polylog_cluster_available == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to a majority, and takes no writes."
          description: "'polylog cluster status' names the missing nodes. Start them, or fix the network. If most disks are lost for good, see the runbook first."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognomajority
      - alert: PolylogNoFailureTolerated
        expr: polylog_cluster_tolerated_failures == 0 and polylog_cluster_available == 1 and polylog_cluster_nodes > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} would not survive a further failure."
          description: Stop no node now. 'polylog cluster status' names the node or replica that is missing.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognofailuretolerated
      - alert: PolylogClockIsWrong
        expr: abs(polylog_cluster_clock_offset_seconds) > 1 or abs(polylog_time_seconds - timestamp(polylog_time_seconds)) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}."
          description: Check the time service of the machine, and of the one that Prometheus runs on.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogclockiswrong
      - alert: PolylogDiskFull
        expr: polylog_log_disk_full == 1 or polylog_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A full disk blocks the publishers of {{ $labels.instance }}."
          description: "'polylog disk' says what fills it. Let consumers catch up, run 'polylog queue purge', lower retention, or enlarge the disk."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskfull
      - alert: PolylogDiskFillsUp
        expr: predict_linear(polylog_disk_free_bytes[1h], 6 * 3600) < polylog_disk_free_min_bytes or ignoring (kind) polylog_problems_by_kind{kind="disk"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be full within six hours."
          description: "'polylog disk' says what fills it. Let consumers catch up, lower retention, or enlarge the disk."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskfillsup
      - alert: PolylogLogDamaged
        expr: polylog_log_damaged_files > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} is damaged."
          description: A cluster heals itself, so keep its nodes running. Stop a single node, copy its data directory, and run 'polylog check -repair', which drops the damaged messages. Check the disk.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloglogdamaged
      - alert: PolylogDiskReturnsWrongData
        expr: increase(polylog_log_healed_files_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has healed damaged files."
          description: Check the disk, and replace it if this happens again.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskreturnswrongdata
      - alert: PolylogDiskIsSlow
        expr: quantile_over_time(0.5, polylog_cluster_slow_sync_seconds[10m]) >= 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }}, which can delay confirms on all nodes."
          description: Move other programs off the disk, or give the node a faster one.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogdiskisslow
      - alert: PolylogNearItsWriteLimit
        # Without a majority, writes wait all the time. PolylogNoMajority tells of that.
        expr: rate(polylog_busy_seconds_total[5m]) > 0.7 unless ignoring (stage) polylog_cluster_available == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is busy {{ $labels.stage }} for {{ $value | humanizePercentage }} of the time."
          description: Let the busiest publishers batch and compress. More nodes do not help.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognearitswritelimit
      - alert: PolylogNearItsProcessorLimit
        # Other programs have the first two metrics as well.
        expr: rate(process_cpu_seconds_total[5m]) / go_sched_gomaxprocs_threads > 0.7 and polylog_ready
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its cores."
          description: Give it more cores, or spread the clients over more nodes.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylognearitsprocessorlimit
      - alert: PolylogConfirmsAreSlow
        # The median tells of a full link or a slow disk while no stage looks busy.
        expr: >-
          histogram_quantile(0.99, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.25 or
          histogram_quantile(0.5, sum without (protocol) (rate(polylog_confirm_seconds_bucket[5m]))) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, confirms take {{ $value | humanizeDuration }} or more."
          description: Check the disk. In a cluster, 'polylog cluster status' warns of slow disks and cut links.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogconfirmsareslow
      - alert: PolylogClientsWaitForMemory
        expr: polylog_memory_waiting > 0 or increase(polylog_memory_evictions_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} wait for memory, or were disconnected for holding it."
          description: Look under Clients on the web page for those that do not read or that send very large messages, or raise limits.memory.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogclientswaitformemory
      - alert: PolylogStateNearItsLimit
        expr: polylog_memory_state_bytes > 0.875 * polylog_memory_state_limit_bytes or increase(polylog_memory_state_refusals_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses new queues, subscriptions and groups, or soon will."
          description: Delete unused queues, topics and sessions, or raise limits.memory.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogstatenearitslimit
      - alert: PolylogConnectionsRefused
        expr: increase(polylog_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $labels.protocol }} connections, because their limit is reached."
          description: Look for a client that leaks connections, or raise the limit that the broker's log names.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogconnectionsrefused
      - alert: PolylogCertificateExpires
        expr: polylog_tls_expiry_days < 14
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.setting }} of {{ $labels.instance }} has {{ $value | humanize }} days left."
          description: Replace the file. The broker reads it again without a restart.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogcertificateexpires
      - alert: PolylogUpgradeIsUnfinished
        expr: polylog_problems_by_kind{kind="releases"} > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} has run different releases for two hours."
          description: Finish the upgrade. Members that are offline count too, until they are upgraded or removed.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogupgradeisunfinished
      - alert: PolylogProblem
        # The kinds that are left out have alerts of their own.
        expr: polylog_problems_by_kind{kind!~"node|majority|tolerance|disk|log|damage|memory|connections|certificate|bucket|releases|link"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem of the kind {{ $labels.kind }}."
          description: The overview of the web page names what it concerns, and the next step.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogproblem

  - name: polylog-tier
    rules:
      - alert: PolylogUploadsFallBehind
        expr: min_over_time(polylog_tier_waiting_bytes[30m]) > 2^30 or min_over_time(polylog_tier_uploads_blocked[15m]) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not get its old records into the bucket, so the disks fill."
          description: "'polylog tier status' says why. If nothing fails, the bucket is slower than the publishers."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloguploadsfallbehind
      - alert: PolylogBucketFails
        expr: polylog_problems_by_kind{kind="bucket"} > 0 or ignoring (kind) increase(polylog_tier_reads_failed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem with the bucket."
          description: "'polylog tier status' says why. Readers of remote records may wait meanwhile, and direct topics may be written through the log."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogbucketfails
      - alert: PolylogObjectsMissing
        expr: polylog_tier_missing_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "The bucket has lost {{ $value }} objects with live records."
          description: Turn off any lifecycle rule of the bucket. 'polylog tier check' names the objects. Put them back, or delete their records with 'polylog tier give-up'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogobjectsmissing
      - alert: PolylogBucketHasAnotherOwner
        expr: polylog_tier_foreign_owner == 1
        labels: {severity: critical}
        annotations:
          summary: "Another copy of the log of {{ $labels.instance }} owns the bucket, and may delete objects that this one needs."
          description: Stop the other copy, and run 'polylog tier adopt' on the one that is to go on.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogbuckethasanotherowner
      - alert: PolylogSnapshotIsOld
        expr: polylog_tier_snapshot_age_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "A restore from the bucket would lose the last {{ $value | humanizeDuration }}."
          description: "'polylog tier status' says why no snapshot is made. Raise this threshold if tier.snapshot_interval is over 15m."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogsnapshotisold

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
          summary: "{{ $value }} messages wait in {{ $labels.queue }} of vhost {{ $labels.vhost }}, which has no consumer."
          description: Start its consumers. If it holds dead letters, look at them with 'polylog queue peek'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogqueuewithoutconsumers
      - alert: PolylogQueueGrows
        expr: polylog_queue_backlog_messages > 10000 and deriv(polylog_queue_backlog_messages[15m]) > 0 unless polylog_queue_is_delay
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} of vhost {{ $labels.vhost }} has {{ $value }} messages, and grows."
          description: "'polylog topic show' says whether it is paused, or its consumers are stuck. Restart or add consumers. 'polylog queue purge' gives up the backlog."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogqueuegrows
      - alert: PolylogGroupFallsBehind
        expr: polylog_group_lag_records > 10000 and deriv(polylog_group_lag_records[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} is {{ $value }} records behind in {{ $labels.topic }}, and falls further behind."
          description: Look at it with 'polylog group show'. It needs more members, or the topic more partitions.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloggroupfallsbehind
      - alert: PolylogTransactionStaysOpen
        expr: polylog_transaction_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "A Kafka transaction has held up consumers of {{ $labels.instance }} for {{ $value | humanizeDuration }}."
          description: "'kafka-transactions.sh list' names it. Restart its producer, or abort it."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogtransactionstaysopen
      - alert: PolylogMessagesUnroutable
        expr: increase(polylog_amqp_unbound_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops messages that no queue is bound for."
          description: Find the exchange that has fewer messages out than in. Bind a queue, or give it an alternate exchange.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesunroutable
      - alert: PolylogLinkWaits
        expr: polylog_problems_by_kind{kind="link"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A shovel, a federation link or a bridge on {{ $labels.instance }} carries nothing."
          description: "'polylog link list' has its reason and its backlog. It goes on by itself once the cause is gone."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polyloglinkwaits
      - alert: PolylogMessagesGivenUp
        expr: increase(polylog_queue_over_limit_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Messages on {{ $labels.instance }} have failed more often than their delivery limit."
          description: Failed on the web page names the dead-letter queues. Look with 'polylog queue peek', fix the consumer, and run 'polylog queue redrive'.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesgivenup
      - alert: PolylogMessagesDropped
        # A series begins with its first message, which increase() does not see.
        expr: >-
          increase(polylog_queue_dropped_total{reason!="expired"}[15m]) > 0 or
          polylog_queue_dropped_total{reason!="expired"} > 0 unless polylog_queue_dropped_total{reason!="expired"} offset 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.queue }} of vhost {{ $labels.vhost }} drops messages for the reason {{ $labels.reason }}."
          description: Fix or add consumers, or raise its length limit. A dead-letter exchange keeps further messages.
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesdropped
      - alert: PolylogMessagesDoNotFit
        expr: >-
          increase(polylog_topic_invalid_messages_total[15m]) > 0 or
          polylog_topic_invalid_messages_total > 0 unless polylog_topic_invalid_messages_total offset 15m
        labels: {severity: warning}
        annotations:
          summary: "Messages for {{ $labels.topic }} of vhost {{ $labels.vhost }} do not fit its schema ({{ $labels.outcome }})."
          description: "'polylog schema invalid' says why. Fix the publisher, or register its schema."
          runbook_url: file:///usr/share/doc/polylog/docs/troubleshooting.md#polylogmessagesdonotfit
