package amqpconn

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In a cluster, a small batch that has only direct replies bypasses the log. Each reply needs a
// round trip, so one commit is faster for a larger batch.
const (
	repliesMax    = 16
	replyBytesMax = 64 << 10
)

// noteReply records the queue of the message being added, if that message and all before it are
// direct replies that routing has left unchanged.
func (g *writeBatch[T]) noteReply(m *message.Published, to *exchange.Route) {
	if len(g.replyQueues) != g.count() || g.count() >= repliesMax || len(m.Exchange) > 0 || len(to.Queues) != 1 || len(to.Captures) > 0 {
		return
	}
	if t := to.Queues[0]; topic.IsReplyName(t.Name) && string(m.RoutingKey) == t.Name && to.Message.WithBCC == nil && !to.Message.Addressed {
		g.replyQueues = append(g.replyQueues, t)
	}
}

// sendReplies delivers a batch's direct replies until one is refused, and leaves the rest in the
// batch. It reports whether none is left. The committer's earlier commits must have ended.
func (p *committer[T]) sendReplies(g *writeBatch[T], wait logstore.Durability) (sentAll bool, err error) {
	if len(g.replyQueues) != g.count() || g.bytes() > replyBytesMax {
		return false, nil
	}
	storeCopy := func(add func(*publish.WriteBatch)) error {
		alone := p.newWriteBatch()
		add(&alone.messages)
		return p.commit(alone, nil, publish.Plan{Txn: logstore.Txn{Wait: wait}, Reroutes: true})
	}
	for m, i := range g.spool.All {
		done, err := p.o.Queues.SendReply(g.replyQueues[i], m, storeCopy)
		// A conflict means that the queue was deleted, which the normal commit reports to the publisher.
		if err != nil && !errors.Is(err, logstore.ErrConflict) {
			return false, err
		}
		if !done {
			return false, p.dropSentReplies(g, i)
		}
	}
	return true, nil
}

// dropSentReplies removes the first n messages of a batch, and keeps their results.
func (p *committer[T]) dropSentReplies(g *writeBatch[T], n int32) error {
	if n == 0 {
		return nil
	}
	all := g.spool
	g.spool = Spool[int32]{}
	g.messages.Reset()
	for m, i := range all.All {
		g.results[i].number = unplaced
		if i < n {
			continue
		}
		g.spool.Add(m, i)
		if err := p.place(g, &g.results[i], &exchange.Route{Queues: g.replyQueues[i : i+1], Message: *m}); err != nil {
			return err
		}
	}
	return nil
}
