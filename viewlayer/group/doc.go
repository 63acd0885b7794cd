// Package group keeps Kafka's consumer groups and their committed offsets. A committed offset is
// called a Bookmark in the code.
//
// The members of a classic group share out partitions, one generation after another. In a managed
// group the coordinator assigns them, and each member has an epoch. A commit deletes no
// record, and a deletion moves no committed offset. Offsets belong to a topic's ID, so a topic that
// is deleted and created again has none.
//
// It guarantees:
//
//   - A group has at most one leader, and its generation only rises. Each request gets one answer.
//   - A generation that was durable when its members learned of it survives a crash, with their
//     assignments. Their session timeouts restart.
//   - A partition of a managed consumer group has at most one owner. A change of one member writes
//     the head and that member.
//   - A deposed coordinator changes nothing: each write has the group's head as its condition.
//   - A member's commit counts only in the member's generation. An earlier commit never overwrites
//     one that was answered, whichever node takes it and however late it is ordered.
//   - Only groups with members are kept in memory. Sweeps work in bounded steps.
//
// In a cluster each node coordinates some groups. Options.Mine says which, and Reassigned reports a
// change (takeover.go).
//
// The package knows no wire format, and has no clock, randomness or goroutine: Options supply the
// clock and the ids, and the caller runs Tick and Sweep. Writes do not wait for the disk. The
// caller commits an empty durable transaction before it answers a client.
//
// Its keys, in which a text has its length in front as a uvarint, and numbers are big-endian:
//
//	g/h/<namespace><group>                           the head; every write of the group changes it
//	g/m/<namespace><group><u32>                      a member; the head counts them, from 0
//	g/b/<namespace><group><topic id><partition u32>  a committed offset; the group has a head
//	g/t/<the same><producer id u64>                  an offset that a transaction will commit
//	g/s/<namespace><group>                           its settings, which outlive the group
//
// Start with classic.go (membership), rebalance.go and sync.go (a new generation), then
// coordinator.go (storage), timers.go, bookmark.go and commitorder.go. readers.go tells queues what
// groups have not read, and groupless.go remembers the consumers for which no queue waits.
// pending.go has the offsets of open transactions. Managed groups begin in
// managed.go and heartbeat.go, and pattern.go finds their topics; mixed.go lets a live group change
// its protocol. share.go has what concerns only share groups. Package queue hands out their
// messages.
package group
