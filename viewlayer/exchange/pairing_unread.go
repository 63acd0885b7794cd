package exchange

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A paired topic gets the messages of its exchange before any Kafka client reads it. Until then it
// does not count as a route, so that a publisher still notices a message that reaches nobody. The
// topic stores the message in either case.

// IsUnroutable reports whether a client's message must be returned if it is mandatory.
func (r *Router) IsUnroutable(to *Route) bool { return r.areUnread(to.Queues) }

// areUnread reports whether all the topics are paired, and have no reader.
func (r *Router) areUnread(topics []*topic.Topic) bool {
	return !slices.ContainsFunc(topics, (*topic.Topic).IsDeclared) && !slices.ContainsFunc(topics, func(t *topic.Topic) bool {
		return t.Internal || t.IsReadLately(readerCheckEvery, func() bool { return r.PairedWith(t) == "" || r.topics.IsRead(t) })
	})
}

// readerCheckEvery is how long a publisher relies on a reader that it has found.
const readerCheckEvery = time.Second
