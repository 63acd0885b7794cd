package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A federation link fetches only what a queue's consumers can accept. It calls Demand, then Credit
// on the other nodes, and then Unspent. In that order, a message that is dispatched meanwhile can
// count as both ready and delivered, but never as neither.

// Credit is how many more messages consumers would accept. Nodes exchange it as JSON.
type Credit struct {
	Messages int64
	// Registration is the consumer's registration for dispatch on append, if the log dispatches
	// directly to it. Assigned is the number of those messages that the consumer's node has received.
	Registration []byte `json:"Seat,omitempty"`
	Assigned     int64  `json:"Dealt,omitempty"`
}

// Demand returns the ready messages, the credit of this node's consumers, and the other nodes that
// have consumers. It ignores consumers with a negative priority, and those of a paused queue.
func (q *Queue) Demand(ctx context.Context) (ready, credit int64, others []string, err error) {
	if q, err = q.lock(ctx); err != nil {
		return 0, 0, nil, err
	}
	defer q.taking.unlock()
	if ready, err = q.ready(); err != nil || q.pause().raw != nil {
		return ready, 0, nil, err
	}
	q.eachConsumerEntry(func(s consumerEntry) {
		_, o, err := parseConsumerKey(s.key)
		if err == nil && s.priority >= 0 && o.node != q.v.node && !slices.Contains(others, o.node) {
			others = append(others, o.node)
		}
	})
	return ready, q.Unspent(q.localCredit()), others, nil
}

// Credit returns the credit of a queue's consumers on this node, unless their priority is negative.
func (v *View) Credit(ctx context.Context, id topic.ID) ([]Credit, error) {
	v.mu.Lock()
	q := v.queues[id]
	v.mu.Unlock()
	if q == nil {
		return nil, nil
	}
	q, err := q.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer q.taking.unlock()
	return q.localCredit(), nil
}

// localCredit returns one entry with the total credit of the consumers not registered for dispatch
// on append, and then one entry per registered consumer with credit. The caller holds the taking
// lock.
func (q *Queue) localCredit() []Credit {
	all, consumers := make([]Credit, 1), q.localConsumers()
	for _, c := range consumers[:countAtLeast(consumers, 0)] {
		if c.Describe().Waiting {
			continue
		}
		if n := int64(c.credit()); c.onAppendRegistration == nil {
			all[0].Messages += n
		} else if n > 0 {
			all = append(all, Credit{Messages: n, Registration: []byte(c.reg.key), Assigned: c.onAppendRegistration.Fetched()})
		}
	}
	return all
}

// Unspent sums a node's credit, minus the messages that the log has assigned to that node and that
// the node had not seen yet.
func (q *Queue) Unspent(credit []Credit) (n int64) {
	for _, c := range credit {
		var assigned int64
		if c.Registration != nil {
			assigned, _, _ = q.v.store.LookAt(logstore.Registration{Shard: q.t.Shards[0], Name: string(c.Registration)})
		}
		n += max(c.Messages-max(assigned-c.Assigned, 0), 0)
	}
	return n
}
