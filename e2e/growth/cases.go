package main

// growthCase is one kind of work. Its run brings the broker trial.n of it.
type growthCase struct {
	name    string
	n       int
	run     func(*trial)
	work    string // for the table
	setting string // of the broker, as key=value
}

// impatient keeps the cases with stalled clients short.
const impatient = "limits.stall_timeout=2s"

var cases = []growthCase{
	{"queues", 2000, queues, "N queues: declare, publish, crash, delete", ""},
	{"declare-channels", 1000, declareOnChannels, "N declarations on 64 channels", ""},
	{"declare-connections", 1000, declareOnConnections, "N declarations on 64 connections", ""},
	{"exclusive", 1000, exclusive, "start after a crash with N exclusive queues", ""},
	{"channels", 200, channels, "N channels publish 10 messages each", ""},
	{"busy", 1000, busy, "2,000 acks beside N queues' consumers without credit", ""},
	{"workers", 200, workers, "2,000 acks beside N busy consumers of the same queue", ""},
	{"idle-workers", 400, idleWorkers, "500 single jobs for N idle workers", ""},
	{"idle-channels", 5000, idleChannels, "3 idle seconds with N channels", ""},
	{"shared-prefetch", 100, sharedPrefetch, "10,000 messages of N queues under one prefetch", ""},
	{"waiting", 50_000, waiting, "N messages: publish, crash, consume", ""},
	{"unacked", 10_000, unacked, "N deliveries: nack, ack every second, crash, consume", ""},
	{"gets", 1000, gets, "N unacknowledged gets, before and after a crash", ""},
	{"read-ahead", 200, readAhead, "a get from each of N queues with a backlog", ""},
	{"cc", 100, carbonCopies, "50 messages for N queues by `CC`", ""},
	{"headers", 50, headers, "2,000 messages with N headers", ""},
	{"topics", 2000, topics, "N topics: create, crash, list, delete", ""},
	{"partitions", 1000, partitions, "N partitions: produce, consume, commit", ""},
	{"wait-many", 100, waitMany, "500 single records for a consumer of N partitions", ""},
	{"groups", 500, groups, "N groups: commit, crash, list, delete", ""},
	{"groups-refused", 500, groupsRefused, "N groups beyond `group.groups_max`", "group.groups_max=1"},
	{"members", 10, members, "N members join a group", ""},
	{"fleet", 2000, fleet, "500 MQTT messages for two `+/telemetry` subscribers, beside N first levels", ""},
	{"fleet-subscribe", 2000, fleetSubscribe, "200 further wildcard subscriptions beside N first levels", ""},
	{"fleet-session", 2000, fleetSession, "10 sessions subscribe to `+/cmd/ID`, leave and return, beside N first levels", ""},
	{"fleet-return", 20_000, fleetReturn, "100 sessions return after N MQTT messages for others", ""},
	{"wills", 200, wills, "start after a crash with N retained wills", ""},
	{"idle-until-read", 2000, idleUntilRead, "3 idle seconds with N `until-read` queues and a `#` subscriber", ""},
	{"idle-readers", 200, idleReaders, "3 idle seconds with N `until-read` queues that keep a record for N/10 groups", ""},
	{"idle-fetches", 200, idleFetches, "3 idle seconds with 10 consumers of N topics, without fetch sessions", ""},
	{"idle-patterns", 1000, idlePatterns, "3 idle seconds with 20 groups that match a pattern against N topics", ""},
	{"gets-transaction", 5000, getsAfterTransaction, "500 gets from N messages behind a Kafka transaction", ""},
	{"kafka-transactions", 100, kafkaTransactions, "N Kafka transactions, then consume by AMQP", ""},
	{"share-backlog", 10_000, shareBacklog, "a share group accepts N records", ""},
	{"share-groups", 20, shareGroups, "20 lists of topics beside N share groups", ""},
	{"routed", 100, routed, "200 Kafka records for N queues by `route.exchange`", ""},
	{"priorities", 10_000, priorities, "N messages of 10 priorities: publish, crash, consume", ""},
	{"delayed", 10_000, delayed, "N delayed messages: publish, crash, consume", ""},
	{"deduplicated", 5000, deduplicated, "N message ids: publish, crash, publish again", ""},
	{"age-start", 1e9, ageStart, "10 starts with 200 records among N offsets", ""},
	{"age-checkpoint", 1e9, ageCheckpoint, "256 MiB and their checkpoints beside 200 records among N offsets", ""},
	{"age-fetch", 1e9, ageFetch, "100 Kafka consumers read 200 records among N offsets", ""},
	{"age-stream", 1e9, ageStream, "100 AMQP stream consumers read 200 records among N offsets", ""},
	{"age-session", 1e9, ageSession, "20 MQTT sessions return to 200 records among N offsets", ""},
	{"age-delete", 1e9, ageDelete, "delete a topic with 200 records among N offsets", ""},
	{"connections", 200, connections, "N connections of each protocol", ""},
	{"idle-kafka", 600, idleKafkaConnections, "N idle Kafka connections", ""},
	{"fetch", 5, laggingFetches, "N lagging Kafka consumers fetch 50 MiB three times", ""},
	{"produce", 5, largeProduces, "N Kafka clients produce and fetch a batch of 16 MiB", "kafka.message_max=17MiB"},
	{"direct", 200, direct, "50 Kafka clients write N MiB to a direct topic: produce, crash, consume", ""},
	{"compressed", 5, compressed, "N zstd batches of 16 MiB, from Kafka to AMQP", ""},
	{"bodies", 5, largeBodies, "N AMQP clients publish and consume 2 × 16 MiB", ""},
	{"interleaved", 2, interleaved, "N connections publish 16 MiB on 3 channels at once", ""},
	{"transactions", 5, transactions, "N transactions of 16 MiB in 512 messages", ""},
	{"dead-letters", 5, deadLetters, "N consumers reject 16 MiB at once", ""},
	{"packets", 5, largePackets, "N MQTT clients publish and receive 16 MiB", ""},
	{"silent", 3, silentPublishers, "16 MiB pass N publishers that stop in mid-message", impatient},
	{"deaf", 5, deafConsumers, "16 MiB pass N consumers that read nothing", impatient},
}
