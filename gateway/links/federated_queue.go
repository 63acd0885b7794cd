package links

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// runFederatedQueue consumes from the upstream while consumers here can accept messages. Its
// priority is below theirs and below that of the upstream's own consumers. So links do not count as
// consumers of each other, and no message travels between two queues that nobody reads.
func (a *attempt) runFederatedQueue(ctx context.Context) error {
	here, err := a.reach(ctx, a.to.uris)
	if err != nil {
		return err
	}
	from, err := a.reachEnd(ctx, &a.from, &a.to)
	if err != nil {
		return err
	}
	if from.isLocal() && from.uri().vhost == a.Vhost && a.from.queue == a.object {
		return errors.New("the upstream is the queue itself")
	}
	q, err := a.b.Queues.Find(a.Vhost, a.object, "")
	if err != nil {
		return err
	}
	if err := a.ensureUpstreamQueue(ctx, from, q); err != nil {
		return err
	}
	var b message.TableBuilder
	b.Int32("x-priority", -1)
	a.from.consumerArguments, _ = b.Table() // the table is well formed
	a.keepsUnroutable, a.notesAddress = true, true
	a.hop = &hop{header: headerReceivedFrom, replaces: true, write: func(b *message.TableBuilder, _ *heldMessage) {
		b.Text("uri", from.uri().shown)
		b.Text("queue", a.from.queue)
		b.Bool("redelivered", false)
		b.Int32("visit-count", 1)
	}}
	if err := a.openTarget(func() error { return a.targetAt(here) }); err != nil {
		return err
	}
	// Cancelling the only consumer of an auto-delete upstream queue would delete its messages.
	keepsConsumer := q.Topic().AutoDelete
	a.demand = &demand{a: a, q: q, keepsConsumer: keepsConsumer, gatesStores: keepsConsumer || from.isLocal()}
	for a.noteReady(); ctx.Err() == nil; {
		if err := a.demand.await(ctx, from); err != nil {
			return err
		}
		if err := a.supply(ctx, from); !errors.Is(err, errSated) {
			return err
		}
	}
	return nil
}

// ensureUpstreamQueue declares a missing upstream queue with the properties of the federated one,
// so that the same application can declare it there too.
func (a *attempt) ensureUpstreamQueue(ctx context.Context, from side, q *queue.Queue) error {
	if has, err := from.hasQueue(ctx, a.from.queue); has || err != nil {
		return err
	}
	t := q.Topic()
	arguments, err := queue.ArgumentsOf(t)
	if err != nil {
		return err
	}
	return from.declareQueue(ctx, queue.Declaration{Name: a.from.queue, Durable: t.Durable, AutoDelete: t.AutoDelete, Arguments: arguments})
}

// supply runs one consumer at the upstream, until its prefetch no longer matches the demand.
func (a *attempt) supply(ctx context.Context, from side) error {
	ctx, stop := context.WithCancelCause(ctx)
	a.demand.supplying, a.demand.stop = ctx, stop
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		a.demand.watch()
	}()
	err := from.carry(ctx, a, a.from.queue)
	stop(err)
	<-watched
	if cause := context.Cause(ctx); errors.Is(cause, errSated) && (err == nil || errors.Is(err, context.Canceled)) {
		return cause
	}
	return err
}
