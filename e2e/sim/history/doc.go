// Package history runs random histories in the simulation, and checks the broker's guarantees.
//
// A seed generates a script with one or three nodes, queues and topics with random features, real
// clients of all protocols, faults and operator commands. Faults and commands occur at random times
// or are triggered by work in progress (cues_test.go). The seed also determines the schedule, so
// every history is reproducible. These rules are checked:
//
//	lost     A confirmed message reaches every reader that existed when it was published, unless a
//	         purge counted it. For a queue, an ack of the message or of its dead letter counts.
//	         An undelivered message is kept, and arrives after a redrive. A confirmed binding is in
//	         effect on all nodes. A message sent to a plain AMQP 1.0 name reaches every subscriber,
//	         whichever protocol used the name first. During a side-by-side migration, a worker or
//	         group that switches brokers misses nothing, and the source broker receives every
//	         acknowledged record of a finished topic. A rejected message is dead-lettered before the
//	         same client's next request deletes the queue. A burst of dead letters arrives in full.
//	         A subscription receives its retained messages even if it ends immediately.
//	         Local links forward each confirmed message once, and in order on a single node.
//	         A capture topic holds exactly the publishes that their queue has stored.
//	         Across a cutover and its rollback, either the queue or the group gets each message.
//	         A no-ack consumer loses only messages in flight when its connection broke. RPCs through
//	         exclusive queues and direct reply-to get one response each, in order. If a worker
//	         publishes a result without confirms and then acks, the job stays or has its result.
//	         No job is lost while share members replace AMQP workers, or the reverse.
//	ends     The nodes count exactly one outcome for each message that entered a queue, and lose
//	         none. ends_test.go defines the tolerance after a crash.
//	twice    No message is stored twice. No queue delivers a message after confirming its ack,
//	         unless it was in flight from a node with a fault, or redelivers without the
//	         redelivered flag. No producer ID is issued twice. QoS 2 delivers no duplicates.
//	         Workers that take over from a Kafka group receive nothing that the group has
//	         committed. No record is copied back to a source broker twice, and a side-by-side queue
//	         duplicates messages only after a fault. A message sent to a no-ack consumer is
//	         redelivered only after a single node crashes, and never in a cluster. A share group
//	         with a dead-letter topic either accepts a record or writes one dead letter for it.
//	         No job exceeds its delivery limit, whichever protocols its workers use.
//	forged   No client sees a message that was not sent to that topic, was modified, has changed its
//	         offset, is in an open or aborted transaction, or violates its schema or selector.
//	         Headers copied by a Kafka application neither set a user-id nor affect routing.
//	         No offset is reused after a restore.
//	order    One connection's messages are stored in order, judged by the offsets that Kafka clients
//	         see. First deliveries to workers and sessions follow that order. A requeued message
//	         keeps its position. A queue delivers adopted messages by priority. Records are copied
//	         back to a source broker in order. A pipelined Kafka request sees the effects of earlier
//	         requests on its connection.
//	flushed  A Kafka transaction whose records were all acknowledged is not rejected at commit.
//	fatal    A correct Kafka producer gets only retriable errors. No AMQP 0-9-1 channel is rejected
//	         because of its number.
//	fenced   Writes from a replaced producer or an expired node have no effect.
//	early    No delayed message or retry is delivered early. Every dead letter has a plausible
//	         reason, so nothing expires before its TTL. A message that keeps failing in a link's
//	         queue is retried with increasing backoff.
//	unsynced A single node confirms nothing before its fsync, and delivers before the fsync only
//	         what sync.deliver_early allows.
//	late     On a node that accepts writes, a waiting consumer receives a ready message within
//	         promptLimit. A message that keeps failing does not block the others.
//	closed   No worker gets a message from a cut-over queue, or a new one from a paused queue.
//	rights   A user cannot write or read without permission.
//	quota    A vhost exceeds its storage quota by no more than its nodes can accept at once. The
//	         other rules hold while an operator sets and lifts a quota on the vhost of the flows,
//	         and during a disk alarm.
//	stuck    Every node confirms writes within resumeLimit of the last fault. The cluster tolerates
//	         another fault within wholeLimit, plus the time that a new replica may need. All
//	         writers and readers then resume, and reconnect only if they got an error. All queues
//	         eventually drain. A restore's gap stays hidden until a record follows it.
//	nodes    No node exits on its own, and no healthy node is expired. At the end, all nodes have
//	         identical state and intact files.
//	packs    After the faults, every node writes direct topics to the bucket again, and the bucket
//	         has all that the log needs. With a short tier.keep, every pack is eventually deleted.
//	crash    Nothing panics.
//
// An allowed exception, or "excuse", covers only the messages and period that it explains
// (excuses_test.go). A fault excuses only the affected node (troubles_test.go). The summary shows
// how often each check ran and how often it was excused.
//
// A failing history is minimized automatically (docs/internals/testing.md).
//
// Start with script_test.go, account_test.go and deliveries_test.go. To add a feature, client or
// fault, add a row in flow_test.go, clients_test.go or faults_test.go. Write a scene instead if the
// feature needs a new name (scenes_test.go) or a source broker (imports_test.go).
package history
