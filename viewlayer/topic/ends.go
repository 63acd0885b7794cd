package topic

import "sync/atomic"

// A message ends when it is settled, removed or not stored at all. End counts each of these, with
// the reason and the outcome.

// Reason is why a message ended.
type Reason uint8

// The reasons for messages that were stored in the topic.
const (
	EndAcknowledged  Reason = iota // includes deliveries without acknowledgement
	EndRetention                   // retention.ms or retention.bytes
	EndCompacted                   // a later record has its key, or it is an old tombstone
	EndRejected                    // rejected by a consumer
	EndExpired                     // its TTL has passed
	EndMaxLength                   // dropped at the head by a length limit
	EndDeliveryLimit               // delivered too often
	EndPurged                      // a purge, or Kafka's DeleteRecords
	EndDeleted                     // deleted together with its topic
	EndRemoved                     // an operator has removed it
	EndRedriven                    // an operator has sent it back to its source queue
)

// The reasons for messages that were never stored. Reasons is the total number of reasons.
const (
	EndDuplicate  Reason = EndRedriven + 1 + iota // its id was seen before
	EndUnroutable                                 // no binding matches it
	EndFull                                       // its queue is at its length limit
	EndNoQueue                                    // it was delayed, and had no queue when it was due
	EndInvalid                                    // it violates the topic's schema
	EndRefused                                    // any other refusal, for example for its size or a missing permission
	Reasons
)

var reasonNames = [Reasons]string{
	EndAcknowledged: "acknowledged", EndRetention: "retention", EndCompacted: "compacted", EndRejected: "rejected",
	EndExpired: "expired", EndMaxLength: "maxlen", EndDeliveryLimit: "delivery_limit", EndPurged: "purged",
	EndDeleted: "deleted", EndRemoved: "removed", EndRedriven: "redriven",
	EndDuplicate: "duplicate", EndUnroutable: "unroutable", EndFull: "full", EndNoQueue: "no_queue",
	EndInvalid: "invalid", EndRefused: "refused",
}

// String returns the reason's name in the API and the metrics. A dead letter's x-death uses the
// same names.
func (r Reason) String() string { return reasonNames[r] }

// WasStored reports whether a message with this reason had entered its topic.
func (r Reason) WasStored() bool { return r < EndDuplicate }

// EndOutcome is what happened to a message that ended.
type EndOutcome uint8

// EndOutcomes is the number of outcomes.
const (
	Handled      EndOutcome = iota // it was processed or retained as intended
	DeadLettered                   // at least one target has its dead letter
	Parked                         // its dead letter waits for a target
	Dropped                        // it was discarded because a client, an operator or a setting asked for that
	Told                           // its publisher got an error, and still has the message
	Kept                           // it would have been lost silently, so it is in __undelivered
	Lost                           // it should have been kept, but keeping was off or had no space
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

// Ends returns all ends since the catalog was opened, including those of deleted topics and those
// without a topic.
func (c *Catalog) Ends() []EndCount { return c.totals.ends.list() }
