package publish

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// Router routes the records of topics that set route.exchange. Package exchange implements it.
type Router interface {
	// RouteBatch routes each record through the exchange, and adds the copies to the WriteBatch. In a
	// cluster it returns the condition that the bindings are still the same.
	RouteBatch(ctx context.Context, p *Produced, to *WriteBatch, nowMillis int64) ([]logstore.Condition, error)
}

// RouteError means that a topic's records cannot be routed through its route.exchange.
type RouteError struct{ Topic, Reason string }

func (e *RouteError) Error() string {
	return fmt.Sprintf("the route.exchange of topic '%s' cannot take the records: %s", e.Topic, e.Reason)
}

var routedWriteBatches = sync.Pool{New: func() any { return new(WriteBatch) }}

// pooledBytesMax is the largest buffer capacity that is returned to a pool.
const pooledBytesMax = 8 << 20

func (a *Appender) takeWriteBatch() *WriteBatch {
	g := routedWriteBatches.Get().(*WriteBatch)
	g.Log, g.Gate = a.Store, a.Gate
	return g
}

func (g *WriteBatch) recycle() {
	g.Reset()
	g.Log, g.Gate, g.source = nil, nil, nil
	g.Holds, g.layout, g.sizeMeter = false, mixed, nil
	if g.Cap() <= pooledBytesMax {
		routedWriteBatches.Put(g)
	}
}

// route routes a batch through its topic's route.exchange, and adds the copies to g.
func (a *Appender) route(ctx context.Context, p *Produced, g *WriteBatch) ([]logstore.Condition, error) {
	if a.Router == nil {
		return nil, &RouteError{p.Topic.Name, "this broker does not support exchanges"}
	}
	g.source = []record.RecordHeader{{Key: sourceName, Value: p.Topic.ID[:]}}
	g.overlaps.source = topicCopy{topic: p.Topic, offset: notStored}
	if p.atCommit {
		g.overlaps.source = topicCopy{p.Topic, int(p.Partition), p.Batch.BaseOffset()}
	}
	began := a.Now()
	unchanged, err := a.Router.RouteBatch(ctx, p, g, began.UnixMilli())
	p.counted, p.Worked = p.counted || err == nil, p.Worked+a.Now().Sub(began)
	return unchanged, err
}

// routeAll adds the messages of all routed batches, and returns the conditions for storing them. It
// continues after a rejected batch, so that a single retry can exclude all rejected batches.
func (a *Appender) routeAll(ctx context.Context, batches []*Produced, g *WriteBatch) (conditions []logstore.Condition, err error) {
	for _, p := range batches {
		if p.Topic.IsRouted() {
			unchanged, failure := a.routeConforming(ctx, p, g)
			_, full := errors.AsType[*FullError](failure)
			switch {
			case full || isFinal(failure):
				return nil, failure
			case failure != nil:
				p.Err, err = failure, errSomeRefused
				g.Reset()
			case conditions == nil: // the first batch has seen the oldest bindings
				conditions = p.requireOnce(nil, unchanged)
			}
		}
		g.limits.addQueue(p.Topic) // one admission for all queues, which takes their locks in order
		g.limits.batchEnds = append(g.limits.batchEnds, g.messages)
	}
	return conditions, err
}

// routeConforming calls route, and fails if a routed message fails schema validation.
func (a *Appender) routeConforming(ctx context.Context, p *Produced, g *WriteBatch) ([]logstore.Condition, error) {
	s := &g.schemas
	earlier := len(s.violations)
	unchanged, err := a.route(ctx, p, g)
	if err != nil {
		return nil, err
	}
	if err := g.firstViolation(); err != nil {
		s.violations = s.violations[earlier:]
		g.ReportViolations()
		return nil, err
	}
	if p.reported {
		s.violations = s.violations[:earlier]
	}
	return unchanged, nil
}

// commitAdmitted commits txn, which stores the batches, together with their routed copies. If any
// destination of a batch is full, the whole batch is rejected. A single admission finds all such
// batches. g must be empty.
func (a *Appender) commitAdmitted(ctx context.Context, txn logstore.Txn, batches []*Produced, g *WriteBatch) (logstore.Result, error) {
	unchanged, err := a.routeAll(ctx, batches, g)
	if err != nil {
		return logstore.Result{}, err
	}
	txn.If = append(txn.If, unchanged...)
	own := func(admission Admission) error { return admitEach(ctx, admission, batches) }
	hasViolations := len(g.schemas.violations) > 0
	err = g.Store(ctx, a.Store, Plan{Txn: txn, OnRefusal: StoreNone.Always, Admit: own, Reroutes: len(unchanged) > 0})
	for _, p := range batches {
		p.reported = p.reported || hasViolations && len(g.schemas.violations) == 0
	}
	if _, full := errors.AsType[*OverflowError](err); full {
		for number, why := range g.Refusals() {
			batches[g.limits.batchOf(number)].Err, err = why, errSomeRefused
		}
	}
	return g.result, err
}

// admitEach checks each batch against the length limit of the topic that it was produced to.
func admitEach(ctx context.Context, admission Admission, batches []*Produced) (refused error) {
	for _, p := range batches {
		err := admitAllRecords(ctx, admission, p.Topic, p.Batch)
		if _, full := errors.AsType[*OverflowError](err); full {
			p.Err, refused = err, errSomeRefused
		} else if err != nil {
			return err
		}
	}
	return refused
}

// requireOnce appends the condition that the bindings are unchanged, unless the batch already had a
// conflict. After a conflict, this node has applied all bindings confirmed before the request.
// Omitting the condition is then safe, and keeps frequent binding changes from starving the
// producer.
func (p *Produced) requireOnce(conditions, unchanged []logstore.Condition) []logstore.Condition {
	if p.conflicted {
		return conditions
	}
	return append(conditions, unchanged...)
}

// IsCounted reports whether the exchange has counted the records, because they were routed before.
func (p *Produced) IsCounted() bool { return p.counted || p.atCommit }

// CatchUpOnce calls catchUp, unless that has succeeded for a batch of the same Append. All those
// batches had arrived by then, so one round trip through the replicated log serves them all.
func (p *Produced) CatchUpOnce(ctx context.Context, catchUp func(context.Context) error) (err error) {
	if p.caughtUp == nil {
		return catchUp(ctx)
	}
	if !*p.caughtUp {
		err = catchUp(ctx)
		*p.caughtUp = err == nil
	}
	return err
}
