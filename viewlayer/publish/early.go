package publish

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A single node can deliver messages before their fsync (docs/internals/log.md#early-delivery). The
// publisher asks for that with Txn.Early, and Store grants it if all messages qualify.

// earliness tracks whether a write batch's messages qualify.
type earliness struct {
	scope     logstore.EarlyDelivery
	transient int // the number of leading messages that qualify under EarlyTransient
}

func earlinessOf(s *logstore.Store) (e earliness) {
	if s != nil {
		e.scope = s.EarlyDelivery()
	}
	return e
}

// MayDeliverEarly reports whether consumers may get the messages before their fsync. A message that
// needs admission never qualifies. A power loss would forget its deduplication ID, and length
// limits measure only synced records.
func (g *WriteBatch) MayDeliverEarly() bool {
	return g.messages > 0 && !g.limits.needAdmission() && (g.early.scope == logstore.EarlyAll || g.early.transient == g.messages)
}

// noteEarly checks the message that was just added.
func (g *WriteBatch) noteEarly(to []*topic.Topic, m *message.Published) {
	e := &g.early
	if e.scope == logstore.EarlyTransient && e.transient == g.messages-1 && len(g.capturing.topics) == 0 && isTransient(to, m) {
		e.transient++
	}
}

// isTransient reports whether nobody expects a message to survive a restart. A topic's readers do
// expect that. Otherwise a worker could process a message that the topic never gets.
func isTransient(to []*topic.Topic, m *message.Published) bool {
	allExclusive := true
	for _, t := range to {
		if t.AckPolicy != topic.Delete || !t.IsQueue() || t.Internal || usesInbox(t) {
			return false
		}
		allExclusive = allExclusive && t.Owner != ""
	}
	var p message.Properties
	return allExclusive || len(m.Properties) == 0 || p.Parse(m.Properties) == nil && p.DeliveryMode != message.Persistent
}
