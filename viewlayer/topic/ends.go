package topic

import "sync/atomic"

// A message ends when it is settled, is removed, or is left unstored. Every end is counted by End,
// with why it happened and what became of the message.

// Reason is why a message ended.
type Reason uint8

// The reasons of messages that the topic had.
const (
	EndAcknowledged  Reason = iota // also delivered without acknowledgement
	EndRetention                   // retention.ms or retention.bytes
	EndCompacted                   // a later record has its key, or it is an old tombstone
	EndRejected                    // by a consumer
	EndExpired                     // a TTL
	EndMaxLength                   // pushed out at the head
	EndDeliveryLimit               // delivered too often
	EndPurged                      // a purge, or Kafka's DeleteRecords
	EndDeleted                     // together with its topic
	EndRemoved                     // an operator has picked it out
	EndRedriven                    // an operator has sent it back to where it came from
)

// The reasons of messages that the topic never had. Reasons is the number of all reasons.
const (
	EndDuplicate  Reason = EndRedriven + 1 + iota // its id was seen before
	EndUnroutable                                 // no binding matches it
	EndFull                                       // its queue is at its length limit
	EndNoQueue                                    // it was delayed, and is due without a queue
	EndInvalid                                    // it does not fit the topic's schema
	EndRefused                                    // any other refusal, such as of its size or rights
	Reasons
)

var reasonNames = [Reasons]string{
	EndAcknowledged: "acknowledged", EndRetention: "retention", EndCompacted: "compacted", EndRejected: "rejected",
	EndExpired: "expired", EndMaxLength: "maxlen", EndDeliveryLimit: "delivery_limit", EndPurged: "purged",
	EndDeleted: "deleted", EndRemoved: "removed", EndRedriven: "redriven",
	EndDuplicate: "duplicate", EndUnroutable: "unroutable", EndFull: "full", EndNoQueue: "no_queue",
	EndInvalid: "invalid", EndRefused: "refused",
}

// String returns the reason's name in the API and the metrics. A dead letter's x-death has the
// same.
func (r Reason) String() string { return reasonNames[r] }

// WasStored reports whether a message with this reason had entered its topic.
func (r Reason) WasStored() bool { return r < EndDuplicate }

// EndOutcome is what became of a message that ended.
type EndOutcome uint8

// EndOutcomes is the number of outcomes.
const (
	Handled      EndOutcome = iota // it has had the life that it was meant to have
	DeadLettered                   // at least one target has its dead letter
	Parked                         // its dead letter waits for a target
	Dropped                        // it is gone, as a client, an operator or a setting has asked
	Told                           // its publisher was answered with an error, and still has it
	Kept                           // nobody asked and nobody was told, so it is in __undelivered
	Lost                           // it should have been kept, but keeping was off or had no room
	EndOutcomes
)

var outcomeNames = [EndOutcomes]string{
	Handled: "handled", DeadLettered: "dead_lettered", Parked: "parked", Dropped: "dropped", Told: "told", Kept: "kept", Lost: "lost",
}

// String returns the outcome's name in the API and the metrics.
func (o EndOutcome) String() string { return outcomeNames[o] }

// End counts n messages that have ended, for the topic and for its catalog. The caller has
// committed the transaction that ends them, if there is one. End takes no lock, and allocates only
// for the topic's first end of a kind.
func (t *Topic) End(why Reason, how EndOutcome, n int64) {
	if v := t.versions; v != nil && n > 0 {
		v.tally(why, how).Add(n)
		v.catalog.End(why, how, n)
		if v.catalog.onEnd != nil {
			v.catalog.onEnd(t, EndCount{why, how, n})
		}
	}
}

// End counts n messages that have ended without a topic, such as those that no binding matches.
func (c *Catalog) End(why Reason, how EndOutcome, n int64) {
	if n > 0 {
		c.totals.ends[why][how].Add(n)
	}
}

// endTally is an element of a list that only grows, at its head. Most topics see one or two kinds
// of end, and a table of all kinds would take a kilobyte for each topic.
type endTally struct {
	why  Reason
	how  EndOutcome
	n    atomic.Int64
	next *endTally
}

func (v *versions) tally(why Reason, how EndOutcome) *atomic.Int64 {
	for {
		head := v.ends.Load()
		for e := head; e != nil; e = e.next {
			if e.why == why && e.how == how {
				return &e.n
			}
		}
		v.ends.CompareAndSwap(head, &endTally{why: why, how: how, next: head})
	}
}

// EndCount is how many messages have ended on this node with one reason and one outcome.
type EndCount struct {
	Reason   Reason
	Outcome  EndOutcome
	Messages int64
}

type endTable [Reasons][EndOutcomes]atomic.Int64

func (table *endTable) list() (all []EndCount) {
	for why := range Reasons {
		for how := range EndOutcomes {
			if n := table[why][how].Load(); n > 0 {
				all = append(all, EndCount{why, how, n})
			}
		}
	}
	return all
}

// Ends returns what End has counted for all versions of the topic, ordered by reason and outcome.
func (t *Topic) Ends() []EndCount {
	if t.versions == nil || t.versions.ends.Load() == nil {
		return nil
	}
	var table endTable
	for e := t.versions.ends.Load(); e != nil; e = e.next {
		table[e.why][e.how].Store(e.n.Load())
	}
	return table.list()
}

// Ends returns all ends since the catalog was opened, also those of deleted topics and of none.
func (c *Catalog) Ends() []EndCount { return c.totals.ends.list() }
