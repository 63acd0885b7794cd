package publish

import (
	"context"
	"fmt"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// Router routes the records of topics that set route.exchange. Package exchange implements it.
type Router interface {
	// RouteBatch adds each record of a batch for the other topics that the exchange sends it to. In
	// a cluster it returns the condition that the bindings are still the same.
	RouteBatch(ctx context.Context, p *Produced, to *Gathering, nowMillis int64) ([]logstore.Condition, error)
}

// RouteError means that the exchange which a topic's route.exchange names cannot take its records.
type RouteError struct{ Topic, Reason string }

func (e *RouteError) Error() string {
	return fmt.Sprintf("the route.exchange of topic '%s' cannot take the records: %s", e.Topic, e.Reason)
}

var routedGatherings = sync.Pool{New: func() any { return new(Gathering) }}

// routedKept is the most memory that a pooled gathering has.
const routedKept = 8 << 20

func (a *Appender) takeGathering() *Gathering {
	g := routedGatherings.Get().(*Gathering)
	g.Log, g.Gate = a.Store, a.Gate
	return g
}

func (g *Gathering) giveBack() {
	g.Reset()
	g.Log, g.Gate, g.source = nil, nil, nil
	g.Holds, g.layout, g.scale = false, mixed, nil
	if g.Cap() <= routedKept {
		routedGatherings.Put(g)
	}
}

// route adds the messages that a batch's records become in other topics.
func (a *Appender) route(ctx context.Context, p *Produced, g *Gathering) ([]logstore.Condition, error) {
	if a.Router == nil {
		return nil, &RouteError{p.Topic.Name, "this broker does not support exchanges"}
	}
	g.source = []record.RecordHeader{{Key: sourceName, Value: p.Topic.ID[:]}}
	return a.Router.RouteBatch(ctx, p, g, a.Now().UnixMilli())
}

// commitRouted commits the transaction that stores a batch, together with the messages that its
// records become in other topics. Either all topics have room, or none gets anything.
func (a *Appender) commitRouted(ctx context.Context, txn logstore.Txn, p *Produced) (logstore.Result, error) {
	g := a.takeGathering()
	defer g.giveBack()
	g.bytes = p.Batch.Len()
	if p.Batch.Transactional() {
		return a.commitPromising(ctx, txn, p, g)
	}
	unchanged, err := a.route(ctx, p, g)
	if err != nil {
		return logstore.Result{}, err
	}
	txn.If = p.requireOnce(txn.If, unchanged)
	g.limits.addQueue(p.Topic) // one admission for all queues, which takes their locks in order
	own := func(admission Admission) error { return admitWhole(ctx, admission, p.Topic, p.Batch) }
	err = g.Store(ctx, a.Store, Plan{Txn: txn, OnRefusal: StoreNone.Always, Admit: own})
	return g.result, err
}

// requireOnce adds the condition of unchanged bindings to a batch's first attempt. After a
// conflict this node has applied all bindings that were confirmed before the request. The second
// attempt therefore needs no condition, and bindings that keep changing starve nobody.
func (p *Produced) requireOnce(conditions, unchanged []logstore.Condition) []logstore.Condition {
	if p.routedBefore {
		return conditions
	}
	p.routedBefore = true
	return append(conditions, unchanged...)
}

// IsCounted reports whether the exchange has counted the records, because they were routed before.
func (p *Produced) IsCounted() bool { return p.routedBefore || p.atCommit }
