package amqpconn

import (
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// WriteBatchMax bounds the messages of one transaction of the log, and with them its operations.
const WriteBatchMax = 16 << 10

// PublishResult is the result of publishing one message. From is the protocol's identifier for the
// message.
type PublishResult[T any] struct {
	From T
	// Refusal is the error of a full queue or a schema that has refused the message, or nil.
	Refusal error
	// Wanted means that the client waits for the outcome.
	Wanted bool
	// Unroutable means that a provisional route has no queue, or that its queues were deleted. The
	// front-end itself handles a message whose route was final and empty, unless it sets
	// PublisherOptions.TellsUnroutable.
	Unroutable bool

	isFinal bool  // the route was final and empty, so only captures get the message
	number  int32 // the message's index in the batch, or unplaced
}

const (
	unplaced = -1
	// resultBytes is the approximate size of one message's result.
	resultBytes = 48
)

type writeBatch[T any] struct {
	messages publish.WriteBatch
	results  []PublishResult[T] // one for each message, including those without a queue
	wanted   bool               // the client waits for an outcome
	isWide   bool               // a message has many queues, see flood.go
	kept     int                // size of the batch's buffers after its last commit
	began    timing.Instant     // when the first message arrived
	durable  chan error         // gets the result of the fsync if the commit did not wait for it

	// Only a cluster node uses these fields; see commit.go.
	spool   Spool[int32]      // the messages, with the indexes of their results
	version *exchange.Version // the version of the first provisional route; nil if there is none

	replyQueues []*topic.Topic // the queues of the leading direct replies; see replies.go
}

func (g *writeBatch[T]) count() int { return len(g.results) }

// countBeforeRefusal returns the number of messages before the first refused one.
func (g *writeBatch[T]) countBeforeRefusal() (n int) {
	for n < g.count() && g.results[n].Refusal == nil {
		n++
	}
	return n
}

func (g *writeBatch[T]) bytes() int { return max(g.messages.Bytes(), len(g.spool.bytes)) }

// held returns the memory of the messages, including the copies that a commit makes.
func (g *writeBatch[T]) held() int { return 2 * (g.messages.Bytes() + len(g.spool.bytes)) }

func (g *writeBatch[T]) capacity() int {
	return g.messages.Cap() + cap(g.spool.bytes) + cap(g.results)*resultBytes
}

// isFull reports whether the batch must be committed before it accepts another message.
func (g *writeBatch[T]) isFull(to *exchange.Route, bytesMax int) bool {
	size := g.bytes() + len(to.Message.Body) + len(to.Message.Properties)
	return g.count() > 0 && (g.count() >= WriteBatchMax || size > bytesMax || !g.messages.FitsCaptured(to.Queues, to.Captures, &to.Message))
}

// untold returns the schema error of a refused message that expects no outcome. Only closing its
// channel or link can tell the client.
func (g *writeBatch[T]) untold(r *PublishResult[T]) error {
	if !r.Wanted && r.number != unplaced {
		if violation := g.messages.Violation(int(r.number)); violation != nil {
			return violation
		}
	}
	return nil
}

// noteRefusals marks the messages that the last commit has refused. The results passed in must
// cover all messages of that commit, and none that an earlier commit has stored.
func (g *writeBatch[T]) noteRefusals(results []PublishResult[T]) {
	for number, why := range g.messages.Refusals() {
		for len(results) > 0 && int(results[0].number) < number {
			results = results[1:]
		}
		if len(results) > 0 && int(results[0].number) == number {
			results[0].Refusal = why
		}
	}
}

func (g *writeBatch[T]) reset() {
	g.messages.Reset()
	g.spool.reset()
	g.replyQueues = nil
	clear(g.results)
	g.results, g.wanted, g.isWide, g.version, g.durable = g.results[:0], false, false, nil, nil
}
