package topic

import "sync/atomic"

// Event is a kind of event that a node counts for each topic. Nodes exchange counts in this order,
// so add new events at the end.
type Event uint8

const (
	Delivered      Event = iota // delivered to a consumer that acknowledges
	DeliveredNoAck              // delivered to a no-ack consumer
	Got                         // delivered by basic.get, to be acknowledged
	GotNoAck
	GotNothing // basic.get found the queue empty
	Acknowledged
	Redelivered // deliveries and gets that were redeliveries
	Fetched     // fetched by a Kafka consumer
	Events      // the number of events
)

// Counts has the number of messages for each event on this node.
type Counts [Events]int64

// Out returns the messages that consumers and basic.get have received.
func (c Counts) Out() int64 { return c[Delivered] + c[DeliveredNoAck] + c[Got] + c[GotNoAck] }

// These events are not in Counts, whose length is part of the released API.
const (
	sentByMQTT = Events + iota
	takenByShare
	producedWithoutRoute
	routedToItself
	producedWithRoute
	producedUntyped
	unstoredReplies
	turns
	allEvents
)

type counters [allEvents]atomic.Int64

func (c *counters) load() (all Counts) {
	for e := range all {
		all[e] = c[e].Load()
	}
	return all
}

// Count counts n messages for the topic and for its catalog. It takes no lock.
func (t *Topic) Count(e Event, n int) {
	v := t.versions
	if v == nil || n <= 0 {
		return
	}
	if v.counters.Load() == nil { // an unused topic has no counters
		v.counters.CompareAndSwap(nil, new(counters))
	}
	v.counters.Load()[e].Add(int64(n))
	v.catalog.totals.events[e].Add(int64(n))
}

// Counts returns what Count has counted for all versions of the topic.
func (t *Topic) Counts() Counts {
	if t.versions != nil {
		if c := t.versions.counters.Load(); c != nil {
			return c.load()
		}
	}
	return Counts{}
}

// CountSentByMQTT counts a message that an MQTT subscriber has been sent.
func (t *Topic) CountSentByMQTT() { t.Count(sentByMQTT, 1) }

// CountTakenByShare counts messages that the queue's own share group has taken. They also count as
// Fetched.
func (t *Topic) CountTakenByShare(n int) { t.Count(takenByShare, n) }

// OtherCounts returns what CountSentByMQTT and CountTakenByShare have counted for all versions of
// the topic.
func (t *Topic) OtherCounts() (mqtt, share int64) {
	if t.versions != nil {
		if c := t.versions.counters.Load(); c != nil {
			return c[sentByMQTT].Load(), c[takenByShare].Load()
		}
	}
	return 0, 0
}

// CountUnstoredReply counts a direct reply that has reached its consumer without being appended.
func (t *Topic) CountUnstoredReply() { t.Count(unstoredReplies, 1) }

// UnstoredReplies returns what CountUnstoredReply has counted for all versions of the topic.
func (t *Topic) UnstoredReplies() int64 {
	if t.versions != nil {
		if c := t.versions.counters.Load(); c != nil {
			return c[unstoredReplies].Load()
		}
	}
	return 0
}

// NextTurn returns the next number by which messages without a key take turns among the topic's
// partitions. All publishers of this node share it, so that short connections use all partitions.
func (t *Topic) NextTurn() uint32 {
	if t.versions == nil {
		return 0
	}
	if t.versions.counters.Load() == nil {
		t.versions.counters.CompareAndSwap(nil, new(counters))
	}
	return uint32(t.versions.counters.Load()[turns].Add(1))
}

// HasBacklog reports whether the topic's messages wait for AMQP consumers. Those of a stream or of
// Kafka's topics are only retained.
func (t *Topic) HasBacklog() bool { return t.IsQueue() && t.MovedTo == "" }

type totals struct {
	events                     counters
	ends                       endTable
	written                    writtenTally
	declared, created, deleted atomic.Int64
}

// Totals counts this node's operations on all topics, including deleted topics.
type Totals struct {
	Counts
	Declared, Created, Deleted int64
}

// CountDeclaration counts a declaration of a queue, whether or not it creates a topic.
func (c *Catalog) CountDeclaration() { c.totals.declared.Add(1) }

// Totals returns the counts since the catalog was opened.
func (c *Catalog) Totals() Totals {
	return Totals{c.totals.events.load(), c.totals.declared.Load(), c.totals.created.Load(), c.totals.deleted.Load()}
}
