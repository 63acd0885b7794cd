// Package session implements MQTT's sessions, subscriptions, retained messages and wills on the
// log.
//
// A message is stored once, in the topic selected by its first topic level or by a rule. A session
// has no queue. It has a cursor in each shard that its filters can match, and a window of messages
// in flight.
//
//	                 behind: the session reads for itself     live: the feed reads for all
//	shard "sensors"  3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 |
//	                     ^ cursor of A                        ^ feed, cursors of B, C, D
//
// Guarantees:
//
//   - A persistent session gets each QoS 1 message at least once and each QoS 2 message exactly
//     once, in the order of its topic. This holds across crashes and on any node. The exception is
//     a session that falls behind retention or Limits.Backlog. Its losses are counted and logged.
//   - One connection owns a session. Each write for the session checks the owner.
//   - Changing subscriptions never loses a message, as long as at least one subscription matches it
//     at all times (former.go). Retained messages never arrive out of order (walk.go).
//   - A subscription gets its retained messages even if the client unsubscribes immediately
//     (ended.go), and the client's next packet does not overtake them (inorder.go).
//   - The cost of a message does not grow with the number of topics (wildcard.go). A resumed
//     session skips most messages meant for other sessions (offlineindex.go, summary.go).
//   - Every node enforces permissions on both publishing and delivery (rights.go).
//   - A session's memory does not grow with its backlog, and an offline session exists only as
//     keys.
//
// The package does not parse packets, and gets its clock and goroutines from Options.
//
// The keys follow. A namespace has a length prefix, <id> is <namespace><client id>, and <group> is
// <namespace><filter>0<share name>0. 0 is a zero byte, which MQTT strings cannot contain.
//
//	m/s/<id>0                        the header: the owner, or when will and session are due
//	m/s/<id>0w                       the will
//	m/s/<id>0u                       the identity of the last connection (identity.go)
//	m/s/<id>0f<filter>               a subscription
//	m/s/<id>0p                       the progress: cursors and messages in flight
//	m/s/<id>0q<chunk>                the cursors, if they are many (chunks.go)
//	m/s/<id>0i                       identifiers of QoS 2 publishes that are not released yet
//	m/s/<id>0n                       the restore after which it renews no more subscriptions
//	m/s/<id>0c<shard><offset><group> a claim on a message of a shared subscription
//	m/o/<process>0<id>               the sessions by owner; a value asks the owner to release it
//	m/d/<time><id>                   all offline sessions, by due time
//	m/f/<group><client id>           the subscriptions by filter; the share name may be empty
//	m/g/<group>                      a shared subscription: a stamp that each new member replaces
//	m/g/<group>p                     its cursors
//	m/g/<group>q<chunk>              the same, if they are many
//	m/g/<group>o<shard>              how far QoS 0 delivery is ahead of the cursor (grouppass.go)
//	m/g/<group>t                     the nodes whose members take turns (turns.go)
//	m/g/<group>r<shard><offset>      a message that a member left unacknowledged
//	m/r/<namespace><topic>           a retained message; empty if the message is large
//	m/l/<namespace><topic>           the shard that holds a large retained message
//	m/u                              the rules that choose topics of the log, of all namespaces
//
// While a session is offline, its f, p, i, n and u keys are packed into the header if they fit
// (fold.go).
//
// Start with publish.go (into the log), feed.go and deliver.go (out of it), then connect.go and
// offline.go (the session lifecycle).
//
// # Reasons and limits
//
//   - The broker reports a problem if retention deletes an unread, unexpired message with QoS 1 or
//     2 that matches an offline device's filters. Each retention pass checks up to 2 million
//     records per partition for such messages. Unread records in tiered storage are not checked, so
//     deleting them is always reported.
//   - A full queue bound to amq.topic does not fail every publish. A refusal would make a QoS 2
//     publisher repeat a message that the subscribers already have, and MQTT 3 has no reason codes.
//   - The offline index is unavailable just after a restart, for topics written only by other nodes
//     or protocols, and beyond 262,144 filters (counted per partition). Sessions then resume more
//     slowly.
//   - A lagging session prefers partitions with new messages, but the quiet ones still get half of
//     the deliveries. Otherwise they would starve if the client were barely faster than the
//     publishers. A quiet partition's backlog thus takes about twice as long to drain as it would
//     alone, however many topics are busy. Delivering strictly oldest first, like a queue, would
//     require a page of records from every partition in memory, and would make new messages wait
//     for all old ones.
//   - A subscription reads the topic named by its first level. It also reads the topic of every
//     current or former rule that could match the same messages. This set of topics only grows.
//     Subscribers therefore find a message even if it was stored under an outdated rule, so a
//     publish need not recheck the rules when it commits.
//   - A publisher that may not create the topic of its first level stores its messages in
//     mqtt.other, which every subscription reads. The order is kept when that topic is
//     created later (otherfirst.go).
//   - Readers trust a record's mqtt-topic header only if it is consistent with a current or former
//     rule.
//   - After a SUBSCRIBE, the broker sends the retained messages before it processes the client's
//     next packet, such as an UNSUBSCRIBE. It stops waiting after 3 s, or when the client cannot
//     accept more messages, and sends the rest afterwards. Waiting for all of them could deadlock,
//     because the client's acknowledgements may be behind the UNSUBSCRIBE in the socket.
//   - Dropping a late will would be simpler, but MQTT promises it, and several clients may share
//     its topic. Without the repeated value, a connected subscriber would be left with "offline" as
//     the last value.
//   - If a node has died, the broker assumes that its connections ended one second before its last
//     heartbeat. Retained messages published after that count as newer, with two exceptions: other
//     wills, and messages that the dead process stored, such as the old connection's last "online".
package session
