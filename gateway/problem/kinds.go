package problem

var kinds = []Kind{
	// The node and its cluster. The code that detects one of these problems supplies its text.
	{
		Name: "node", Alert: "PolylogNodeDown", Manual: "operate/cluster.md#check-fault-tolerance-before-a-rolling-restart",
		Says: "A node is not running, or cannot be reached.",
		Step: "Restart the node, or check the network.",
	},
	{
		Name: "majority", Alert: "PolylogNoMajority", Manual: "operate/recovery.md#recover-from-a-lost-majority",
		Says: "This node rejects writes because it cannot reach a majority.",
		Step: "Start the stopped nodes, or fix the network. If a majority is permanently lost, stop all nodes and see 'polylog cluster recover -h'.",
	},
	{
		Name: "tolerance", Alert: "PolylogNoFailureTolerated", Manual: "operate/cluster.md#check-fault-tolerance-before-a-rolling-restart",
		Says: "The cluster cannot tolerate another node failure.",
		Step: "Do not stop any more nodes. Restore the missing ones.",
	},
	{
		Name: "cluster", Manual: "operate/cluster.md#add-remove-and-replace-nodes",
		Says: "The cluster has mismatched settings, a network partition, clock skew, a slow disk, a torn write, or a log that was set aside.",
		Step: "Fix it on one node at a time, and check with 'polylog cluster status'.",
	},
	{
		Name: "disk", Alert: "PolylogDiskFull", Manual: "troubleshooting.md#polylogdiskfull",
		Says: "The disk is full or almost full.",
		Step: "Check disk usage with 'polylog disk'. Let consumers catch up, delete unneeded data, lower retention, or enlarge the disk.",
	},
	{
		Name: "log", Alert: "PolylogNodeDown", Manual: "troubleshooting.md#polylognodedown",
		Says: "The disk is unresponsive, or a write has failed.",
		Step: "Check the disk.",
	},
	{
		Name: "damage", Alert: "PolylogLogDamaged", Manual: "troubleshooting.md#polyloglogdamaged",
		Says: "The log is damaged.",
		Step: "Check the disk. A cluster member recovers automatically. A single node must be repaired or restored from a backup.",
	},
	{
		Name: "memory", Alert: "PolylogClientsWaitForMemory", Manual: "operate/memory.md",
		Says: "Clients are waiting for memory, or queues and subscriptions are close to their memory limit.",
		Step: "Look for clients that have stopped reading, delete unused queues and subscriptions, or raise limits.memory.",
	},
	{
		Name: "stuck-worker", Manual: "develop/amqp.md#workers-that-publish",
		Says: "The worker {detail} (user {name}, vhost {vhost}) cannot acknowledge, because its own publishes are blocked.",
		Step: "Fix the cause of the block, such as a full disk or a storage quota. This worker cannot free space by consuming.",
	},
	{
		Name: "connections", Alert: "PolylogConnectionsRefused", Manual: "reference/configuration.md",
		Says: "Connections have reached 90% of a limit.",
		Step: "Look for a client that leaks connections, or raise the limit.",
	},
	{
		Name: "certificate", Alert: "PolylogCertificateExpires", Manual: "operate/tls.md",
		Says: "A certificate expires within 14 days.",
		Step: "Replace the certificate file. The broker reloads it without a restart.",
	},
	{
		Name: "crl", Manual: "operate/tls.md",
		Says: "Recently revoked certificates may still be accepted: {detail}.",
		Step: "Replace the file. The broker reloads it without a restart, and uses the previous lists until then.",
	},
	{
		Name: "login-backend", Manual: "operate/external-users.md#outages-and-rechecks",
		Says: "External users cannot be checked: {detail}.",
		Step: "Check the directory or service, and the logins settings. Open connections keep their permissions, and new ones are told to retry.",
	},
	{
		Name: "oauth-keys", Manual: "operate/security.md#authentication-with-oauth-tokens",
		Says: "The signing keys for tokens cannot be loaded: {detail}.",
		Step: "Check the identity provider and the oauth settings. Known keys stay in use, and clients with other tokens are told to retry.",
	},
	{
		Name: "bucket", Alert: "PolylogBucketFails", Manual: "operate/tiered-storage.md",
		Says: "Bucket requests are failing, objects are missing, the bucket has another owner, or direct writes have fallen back to the log.",
		Step: "Run 'polylog tier status'.",
	},

	// Settings of the broker that weaken a guarantee.
	{
		Name: "sync", Acceptable: true, IsLogged: true, Manual: "start/concepts.md#durability-publisher-confirms-and-fsync",
		Says: "sync.policy is {detail}, so a power failure can lose confirmed messages.",
		Step: "Set sync.policy to always.",
	},
	{
		Name: "nats-sync", Acceptable: true, Manual: "operate/cluster.md#add-remove-and-replace-nodes",
		Says: "Confirmed messages survive a power failure only if the cluster.nats servers fsync every write, which Polylog cannot verify.",
		Step: "Check that each of these servers has sync_interval: always.",
	},
	{
		Name: "erasure", Acceptable: true, Manual: "reference/storage.md#erasure-of-deleted-data",
		Says: "Deleted data may have stayed on disk for longer than storage.erase_after: {detail}.",
		Step: "Fix the cause. If erasing is too slow, raise storage.clean_rate or storage.erase_after.",
	},
	{
		Name: "producer-retention", Acceptable: true, Manual: "develop/kafka.md#producer-acks-and-idempotence",
		Says: "kafka.producer_retention is {detail}. If a producer retries for longer, its state expires and its batch is stored twice.",
		Step: "Raise it above the longest delivery.timeout.ms of your producers. librdkafka's default is 5 minutes.",
	},
	{
		Name: "releases", Acceptable: true, Alert: "PolylogUpgradeIsUnfinished", Manual: "operate/upgrading.md",
		Says: "The members run different releases ({detail}). New features stay disabled, and the bugs of the oldest release still apply.",
		Step: "Finish the upgrade. Offline members must also be upgraded or removed.",
	},
	{
		Name: "clock", Acceptable: true, Manual: "reference/cluster.md#clocks",
		Says: "The broker's time has jumped {detail}, or its machine was suspended. This affects TTLs, delays and retention.",
		Step: "Check time synchronization (NTP) on each machine.",
	},

	// Clients that get in without the login that the operator expects.
	{
		Name: "kafka-open", Acceptable: true, Manual: "develop/kafka.md#sasl-and-certificate-authentication",
		Says: "Kafka clients can connect without authentication at {detail}. By default, anyone who reaches that address can read and write the vhost /.",
		Step: "Create a user for the Kafka clients. To keep the listener open, set kafka.anonymous to all.",
	},
	{
		Name: "image-volume", Acceptable: true, Manual: "operate/containers.md#persist-data-in-a-volume",
		Says: "A mounted volume is not used: {detail}.",
		Step: "Before you remove the container, stop it and copy /data into a named volume. Mount that volume at /data.",
	},
	{
		Name: "image-data", Acceptable: true, Manual: "operate/containers.md#persist-data-in-a-volume",
		Says: "The previous broker's data in {detail} was not imported.",
		Step: "If you need it, run the previous broker on a copy and use 'polylog import'. Then delete its files, but keep Polylog's subdirectory.",
	},
	{
		Name: "image-setting", Acceptable: true, Manual: "operate/containers.md#replace-a-rabbitmq-or-kafka-container",
		Says: "Part of the previous broker's configuration is not in effect: {detail}.",
		Step: "Correct it, or replace it with Polylog's own settings or 'polylog import'. Then recreate the container.",
	},
	{
		Name: "proxy", Acceptable: true, Manual: "operate/tls.md#run-behind-a-proxy-or-load-balancer",
		Says: "A proxy on this machine makes its clients count as local: {detail}.",
		Step: "Make the proxy send the PROXY protocol or, for HTTP, X-Forwarded-For, and add it to proxy.from. Alternatively, replace guest and set {anonymous} to none.",
	},
	{
		Name: "local-login", Acceptable: true, Manual: "operate/tls.md#run-behind-a-proxy-or-load-balancer",
		Says: "The user {name} connects from this machine. If it comes through a proxy, anyone who reaches the proxy can {detail}.",
		Step: "Replace guest and set {anonymous} explicitly (to local if there is no proxy). Alternatively, enable the PROXY protocol on the proxy, and add it to proxy.from.",
	},
	{
		Name: "node-ca", Acceptable: true, Manual: "operate/tls.md#encrypt-traffic-between-nodes",
		Says: "Any server certificate signed by cluster.tls_ca is accepted as a node certificate, regardless of its host name.",
		Step: "Make sure that this CA signs only node certificates.",
	},
	{
		Name: "old-default", Acceptable: true, Manual: "operate/upgrading.md#changed-defaults",
		Says: "The configuration file keeps unsafe defaults of an earlier release ({detail}).",
		Step: "Delete these lines once all nodes are upgraded. For cluster.tls, restart all nodes together.",
	},
	{
		Name: "old-rights", Acceptable: true, Manual: "releases/older.md#from-030",
		Says: "The log has {users} from 0.3.0, which may have granted broader permissions than intended.",
		Step: "Review the permissions with the four checks in the manual.",
	},
	{
		Name: "device-topic", Acceptable: true, Manual: "reference/mqtt.md#access-to-the-underlying-topic",
		Says: "The topic {name} in vhost {vhost} was created for MQTT, and other protocols use it. MQTT clients need no permission on the topic itself.",
		Step: "Use 'polylog topic set' to set mqtt.topic=true if devices should have access, or false otherwise.",
	},
	{
		Name: "device-messages", Acceptable: true, Manual: "reference/mqtt.md#access-to-the-underlying-topic",
		Says: "When {name} in vhost {vhost} was declared, it adopted {messages} from MQTT clients that needed no permission on it.",
		Step: "Inspect these messages with 'polylog queue peek'. Restrict the topics that devices can use, or declare queues before devices connect.",
	},
	{
		Name: "old-password", Acceptable: true, Manual: "operate/security.md#permissions-and-acls",
		Says: "The user {name} has a new password, and still has {connections} from before the change.",
		Step: "To revoke access with the old password, close these connections under Clients in the web UI.",
	},

	// Settings of queues and topics that do less than they seem to.
	{
		Name: "policy-skipped", Acceptable: true, Manual: "operate/policies.md#which-policy-applies",
		Says: "The policy {name} of vhost {vhost} has no effect on {matching queues}, such as {detail}.",
		Step: "Create a separate policy without that key for these queues, and narrow this policy's apply-to.",
	},
	{
		Name: "groupless", Acceptable: true, Manual: "develop/data-tools.md#reading-a-queue",
		Says: "The Kafka consumer {detail} reads the queue {name} in vhost {vhost} without a group. Acknowledged messages wait for it no longer than group.replay_window, and not at all with ack.policy=delete.",
		Step: "Use 'polylog topic set' to set ack.policy=retain, with a retention.ms longer than the consumer's longest downtime.",
	},
	{
		Name: "unrouted", Acceptable: true, Manual: "develop/topics.md#route-kafka-records-through-an-exchange",
		Says: "The route.exchange of the topic {name} in vhost {vhost} found no queue for {records}.",
		Step: "Bind a queue with a matching key, or change the topic's route.key. The records remain in the topic, but are not routed again.",
	},
	{
		Name: "half-connected", Acceptable: true, Manual: "reference/pairing.md#problems",
		Says: "The topic {name} in vhost {vhost} has no route.exchange, so the queue {detail} did not get {records} from Kafka producers.",
		Step: "Follow 'polylog plan', or set route.exchange. Earlier records stay only in the topic. If this is intended, set the topic's route.warn=false.",
	},
	{
		Name: "misrouted", Acceptable: true, Manual: "reference/cutover.md#checks-of-kafka-producers",
		Says: "Unlike the AMQP messages, {records} of the topic {name} in vhost {vhost} missed the queue {detail}.",
		Step: "Write to the topic that 'polylog plan' lists, or set route.warn=false.",
	},
	{
		Name: "content-type", Acceptable: true, Manual: "reference/cutover.md#checks-of-kafka-producers",
		Says: "Queues got {records} of the topic {name} in vhost {vhost} without the AMQP messages' content type {detail}.",
		Step: "Set the topic's content.type, or route.warn=false.",
	},
	{
		Name: "wrong-vhost", Acceptable: true, Manual: "reference/cutover.md#checks-of-kafka-producers",
		Says: "Nobody reads {records} of the topic {name} in vhost {vhost}, but vhost {detail} routes that name.",
		Step: "Log the producer in as VHOST:USER, or set route.warn=false.",
	},
	{
		Name: "still-published", Acceptable: true, Manual: "reference/cutover.md#checks-of-kafka-producers",
		Says: "Groups of the topic {name} in vhost {vhost} miss AMQP messages to the unpaired exchange {detail}.",
		Step: "Bind the topic again until the publishers have switched, or set route.warn=false.",
	},
	{
		Name: "unbound", Acceptable: true, Manual: "reference/pairing.md#problems",
		Says: "The topic {name} in vhost {vhost}, which a consumer group reads, lost its binding when the exchange {detail} was deleted.",
		Step: "Bind the topic again. With 'polylog exchange pair', the broker does so whenever the exchange is declared.",
	},
	{
		Name: "pairing", Acceptable: true, Manual: "reference/pairing.md#problems",
		Says: "The exchange {name} in vhost {vhost} is paired, but {detail}.",
		Step: "Fix the cause and repeat 'polylog exchange pair', or run 'polylog exchange unpair'. To exempt a topic, set its route.warn=false.",
	},
	{
		Name: "unmoved", Acceptable: true, Manual: "reference/cutover.md#add-topics-or-move-several-queues",
		Says: "The queue {name} in vhost {vhost} has no consumer, while the group {detail}.",
		Step: "If the group replaces the queue, stop the group, and run 'polylog move QUEUE -to-group GROUP -topics auto -unread queued'. " +
			"The queue then keeps only the messages that the group cannot get.",
	},
	{
		Name: "schema-ignored", Acceptable: true, Manual: "reference/schemas.md#limits",
		Says: "The queue {name} in vhost {vhost} was declared with x-schema-validation, but does not validate messages.",
		Step: "Set schema.validation with 'polylog topic set'. Use the value none if validation should stay disabled.",
	},
	{
		Name: "schema-version", Acceptable: true, Manual: "develop/schemas.md#enforce-a-schema-on-a-topic",
		Says: "The topic {name} in vhost {vhost} is pinned to {detail}, which is deleted or not registered yet. Messages without a schema ID fail validation.",
		Step: "Change schema.version with 'polylog topic set'.",
	},
	{
		Name: "schema-target", Acceptable: true, Manual: "develop/schemas.md#handle-invalid-messages",
		Says: "The topic {name} in vhost {vhost} cannot divert messages that fail schema validation, because {detail}.",
		Step: "Choose another topic with schema.invalid=divert:TOPIC.",
	},
	{
		Name: "schema-bypassed", Acceptable: true, Manual: "develop/schemas.md#enforce-a-schema-on-a-topic",
		Says: "The MQTT subscribers of {name} in vhost {vhost} were sent {messages} through amq.topic, without schema validation.",
		Step: "Switch the publisher to MQTT or Kafka, or deny it these routing keys with a topic permission.",
	},
	{
		Name: "schema-rules", Acceptable: true, Manual: "reference/schemas.md#limits",
		Says: "The topic {name} in vhost {vhost} accepts messages that violate its schema's ruleSet, such as the rule {detail}. The broker does not enforce rules.",
		Step: "Express the condition in the schema itself, or grant write permission only to clients whose serializers enforce the rules.",
	},
	{
		Name: "schema-late", Acceptable: true, Manual: "reference/schemas.md#in-a-cluster",
		Says: "The node {name} has not confirmed {changes} to schemas, schema settings or capture topics in time. It may have applied outdated settings to messages.",
		Step: "Check that node with 'polylog cluster status'. It applies the changes as soon as it catches up.",
	},

	// Messages that a reader has missed without being told.
	{
		Name: "undelivered", Acceptable: true, IsLogged: true, Manual: "develop/undelivered.md",
		Says: "The broker could not deliver {messages} in vhost {vhost}, and keeps them in the queue __undelivered.",
		Step: "Find the cause under Failed in the web UI, fix it, and run 'polylog queue redrive __undelivered'.",
	},
	{
		Name: "link", Alert: "PolylogLinkWaits", Acceptable: true, IsLogged: true, Manual: "troubleshooting.md#polyloglinkwaits",
		Says: "The link {name} of vhost {vhost} is not forwarding messages: {detail}.",
		Step: "Fix the cause, and the link resumes automatically. 'polylog link list' shows its backlog. If you do not need the link now, run 'polylog link pause'.",
	},
	{
		Name: "import-stopped", Acceptable: true, Manual: "reference/import-rabbitmq.md#run-the-importer-as-a-service",
		Says: "The 'polylog import {detail}' process for vhost {vhost} has not reported for over a minute. Messages are not being forwarded between the two brokers.",
		Step: "Find it with 'polylog import status'. Restart it, or check its output for an unreachable broker. If the migration is complete, run 'polylog import forget', or -finish if RabbitMQ is still intact.",
	},
	{
		Name: "import-loss", Acceptable: true, Manual: "reference/import-rabbitmq.md#the-migration-gate",
		Says: "The migration of {name} in vhost {vhost} reports: {detail}.",
		Step: "Check 'polylog import status', and publish the missing messages again.",
	},
	{
		Name: "reader-refused", Acceptable: true, Manual: "reference/import-rabbitmq.md#readers-of-a-queue",
		Says: "Kafka and MQTT readers of the queue {name} in vhost {vhost} are refused, because they would miss what its workers consume at RabbitMQ.",
		Step: "Move those workers to Polylog, or read a bound topic. If they are retired, run the importer with -here.",
	},
	{
		Name: "lost", Acceptable: true, Manual: "develop/undelivered.md#limits",
		Says: "The broker has lost {undelivered messages}, because it could not store them.",
		Step: "Free disk space, raise undelivered.bytes, or finish the upgrade. See the broker's log for details.",
	},
	{
		Name: "missed", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#keep-acknowledged-messages-for-kafka-and-mqtt",
		Says: "Readers have missed {messages} of the queue {name} in vhost {vhost}, which deletes acknowledged messages. One affected reader is {detail}.",
		Step: "Remove ack.policy=delete from the queue, its policy and the broker's settings. To keep messages from before a reader's first request, set ack.policy=retain.",
	},
	{
		Name: "overtaken", Acceptable: true, Manual: "develop/topics.md#retention",
		Says: "Lagging readers have missed {records} of {name} in vhost {vhost}. One affected reader is {detail}.",
		Step: "Raise the topic's retention.ms or retention.bytes, or reduce consumer lag. If a queue is short of space, add some.",
	},
	{
		Name: "read-too-late", Acceptable: true, Manual: "develop/topics.md#keep-acknowledged-messages-for-kafka-and-mqtt",
		Says: "Readers have asked for deleted records of {name} in vhost {vhost}, which has ack.policy=until-read. One affected reader is {detail}.",
		Step: "For readers that start late or go back, raise group.replay_window or set ack.policy=retain. Raise retention.ms or retention.bytes only if a group lags that far.",
	},
	{
		Name: "reader-expired", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#keep-acknowledged-messages-for-kafka-and-mqtt",
		Says: "The queue {name} in vhost {vhost} no longer keeps {records} for consumer groups that stopped or unsubscribed before they read them. One such group is {detail}.",
		Step: "If the group still needs them, subscribe it to the queue again before group.replay_window ends. To wait longer for stopped groups, commit an offset and raise group.offsets_retention, or set ack.policy=retain.",
	},
	{
		Name: "short-replay-window", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#keep-acknowledged-messages-for-kafka-and-mqtt",
		Says: "The queue {name} in vhost {vhost} deletes read records before group.replay_window ends, because {detail}. Consumers that start late or go back can miss them.",
		Step: "Free or add disk space, raise the vhost's max-storage-bytes, or lower group.replay_window.",
	},
	{
		Name: "group-holds-space", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#when-space-is-short",
		Says: "Queues of vhost {vhost} keep {detail} of acknowledged messages that the group {name} has not read. Publishers are blocked when the disk or the quota is full.",
		Step: "Let the group catch up. If nobody needs it any more, free the space with 'polylog group delete GROUP'.",
	},
	{
		Name: "import-holds-space", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#when-space-is-short",
		Says: "Queues of vhost {vhost} keep {detail} of acknowledged messages that are not copied back to {name} yet.",
		Step: "Start the import again with -follow -back. If you no longer need the way back, run 'polylog import forget'.",
	},
	{
		Name: "session-holds-space", Acceptable: true, IsLogged: true, Manual: "develop/topics.md#when-space-is-short",
		Says: "Queues of vhost {vhost} keep {detail} of acknowledged messages that the MQTT client {name} has not read. Publishers are blocked when the disk or the quota is full.",
		Step: "Let the client catch up, or delete its session under Clients in the web UI.",
	},
	{
		Name: "retention-held", Acceptable: true, IsLogged: true, Manual: "reference/lifetime.md#topics-with-amqp-workers",
		Says: "The topic {name} in vhost {vhost} keeps records beyond its retention, because its AMQP workers or the group of a cutover have not handled them.",
		Step: "Let them catch up. If the workers are gone for good, run 'polylog queue delete TOPIC', which keeps the topic.",
	},
	{
		Name: "compacted-end", Acceptable: true, Manual: "develop/topics.md#log-compaction",
		Says: "A Kafka consumer has read the compacted topic {name} in vhost {vhost}, whose last record has expired: {detail}.",
		Step: "If the application hangs while it loads the topic, write a record to that partition.",
	},
	{
		Name: "reused-offsets", Acceptable: true, Manual: "reference/restores.md#the-offset-gap",
		Says: "After a restore, new records may reuse the offsets of lost ones: {detail}.",
		Step: "Restart Kafka and stream consumers, and reset any offsets that they store. They may be skipping new records.",
	},
	{
		Name: "lost-state", Acceptable: true, Manual: "reference/restores.md#local-state",
		Says: "The Kafka consumer {detail} has resumed the topic {name} in vhost {vhost} after records that a restore has lost.",
		Step: "If the application keeps a copy of the topic, stop it, delete its local state, and start it again.",
	},
	{
		Name: "lost-offset", Acceptable: true, Manual: "reference/restores.md#the-offset-gap",
		Says: "After a restore, the broker has rejected {commits} beyond the end of {name} in vhost {vhost}. One affected group is {detail}.",
		Step: "Restart the group's consumers, which may be skipping new records.",
	},
	{
		Name: "slow-subscriber", Acceptable: true, Manual: "develop/mqtt.md#slow-and-offline-subscribers",
		Says: "Lagging MQTT subscribers have skipped {records} of {name} in vhost {vhost}. One affected reader is {detail}.",
		Step: "Raise mqtt.qos0_backlog or mqtt.backlog_*, or spread the load with a shared subscription.",
	},
	{
		Name: "packet-size", Acceptable: true, Manual: "develop/mqtt.md#slow-and-offline-subscribers",
		Says: "The MQTT client {name} in vhost {vhost} did not get {messages} above its Maximum Packet Size.",
		Step: "Raise that size in the client, or publish smaller messages.",
	},
	{
		Name: "unsubscribed", Acceptable: true, IsLogged: true, Manual: "reference/mqtt.md#required-permissions",
		Says: "The MQTT bridge {name} in vhost {vhost} has lost {subscriptions} because its permissions were revoked.",
		Step: "If this was a mistake, restore the permissions, and let the bridge reconnect.",
	},
	{
		Name: "suspended", Acceptable: true, IsLogged: true, Manual: "reference/mqtt.md#required-permissions",
		Says: "The MQTT client {name} in vhost {vhost} had {subscriptions} suspended, because its user lost a permission.",
		Step: "If this was a mistake, restore the permission. Delivery then resumes by itself.",
	},
	{
		Name: "withheld", Acceptable: true, Manual: "operate/external-users.md#outages-and-rechecks",
		Says: "The MQTT client {name} in vhost {vhost} has missed {messages} that its external user may not read, so that its other messages could continue.",
		Step: "Restore the permission and publish the messages again. If a queue has the name of their first level, set its mqtt.topic to false.",
	},
	{
		Name: "share-gave-up", Acceptable: true, IsLogged: true, Manual: "develop/groups.md#share-groups",
		Says: "The share group {detail} has discarded {records} of {name} in vhost {vhost} at its delivery limit.",
		Step: "Find out why its consumers fail, and give the group a dead-letter topic. The records stay in their topic until retention deletes them.",
	},
	{
		Name: "share-parked", Acceptable: true, Manual: "develop/groups.md#dead-letter-failed-records",
		Says: "The topic {name} in vhost {vhost} has {failed records} parked by the share group {detail}.",
		Step: "Create or repair the dead-letter topic before retention deletes the records. The broker then writes their dead letters.",
	},
	{
		Name: "share-settings", Acceptable: true, Manual: "develop/groups.md#share-a-queue-between-amqp-and-kafka-workers",
		Says: "The queue {name} in vhost {vhost} overrides the settings of its share group: {detail}.",
		Step: "Give the queue a policy instead, and remove each setting with 'polylog group set GROUP -reset SETTING'.",
	},
	{
		Name: "returned", Acceptable: true, Manual: "operate/trace.md#find-redelivery-loops",
		Says: "A message of the queue {name} in vhost {vhost} was requeued {times}, and has been in a redelivery loop for {detail}.",
		Step: "Open the message in the web UI to find the failing consumer, and fix it. Alternatively, have it reject such messages, and set a delivery limit and a dead-letter exchange.",
	},
	{
		Name: "moved-queue", Acceptable: true, Manual: "reference/cutover.md#problems",
		Says: "The queue {name} in vhost {vhost} was cut over to a Kafka group, but {detail}.",
		Step: "Fix the cause, or roll back with 'polylog move -from-group'. If the group reads one topic per event, repeat the cutover with -topics.",
	},
	{
		Name: "quota", Acceptable: true, Manual: "operate/policies.md#quotas",
		Says: "The vhost {vhost} has used at least 80% of its limit {detail}.",
		Step: "Delete what the vhost no longer needs, or raise the limit with 'polylog limit set'.",
	},
	{
		Name: "quota-reached", Acceptable: true, Manual: "operate/policies.md#quotas",
		Says: "The vhost {vhost} has reached its limit {detail}. Requests for more are blocked or rejected.",
		Step: "Delete what the vhost no longer needs, or raise the limit with 'polylog limit set'.",
	},
	{
		Name: "parked", Acceptable: true, IsLogged: true, Manual: "develop/dead-letters.md#undeliverable-dead-letters",
		Says: "The queue {name} in vhost {vhost} holds {dead letters} that no target queue accepts.",
		Step: "Declare its dead-letter exchange, bind a queue to it, or make room in that queue.",
	},
	{
		Name: "parked-purged", Acceptable: true, Manual: "develop/undelivered.md",
		Says: "A purge of the queue {name} in vhost {vhost} has also dropped {messages} from __undelivered, which its response did not count.",
		Step: "Before the next purge, run 'polylog queue purge QUEUE -dry-run', and recover the messages that you need from __undelivered.",
	},
	{
		Name: "unsorted", Acceptable: true, Manual: "develop/topics.md#auto-created-implicit-topics",
		Says: "The queue {name} in vhost {vhost} ignores the delays and priorities of records that it has adopted: {detail}.",
		Step: "Declare such a queue before its producers start.",
	},
	{
		Name: "ids-forgotten", Acceptable: true, IsLogged: true, Manual: "develop/amqp.md#prevent-duplicate-messages-deduplication",
		Says: "The queue {name} in vhost {vhost} has evicted {ids} from its deduplication cache early, and would accept their duplicates.",
		Step: "Declare it with a larger x-cache-size, or with a shorter x-cache-ttl.",
	},
}
