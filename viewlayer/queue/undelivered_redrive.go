package queue

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// redriveUndelivered redrives a message from __undelivered if its original destination now accepts
// it, and returns the counter to increment. All destination queues get it, or none does.
func (r *redrive) redriveUndelivered(ctx context.Context, q *Queue, p *deadLetterWriter, it *item) (*int64, error) {
	u := message.UndeliveredOf(it.rec)
	switch {
	case !(message.DeathSummary{Queue: u.From, Reason: u.Reason}).Matches(r.Origin, r.Reason):
		return &r.OtherOrigin, nil
	case r.drops:
		return &r.Moved, nil
	}
	m, err := p.converter.Again(it.rec, it.ts, message.Origin{})
	if err == nil {
		m, err = m.Unmark()
	}
	if err != nil {
		return nil, err
	}
	if u.Reason != keptUnroutable && u.Reason != keptNoQueue && u.Reason != keptAfterRestore {
		return r.sendTo(ctx, q, p, u.To, &m)
	}
	if err := p.catchUp(ctx); err != nil {
		return nil, err
	}
	if u.Reason == keptUnroutable {
		q.v.keeping.readdress(&m, q.t.Namespace, u.From)
		_, err = q.v.router.RouteDeadLetter(q.t.Namespace, &m, &p.route)
	} else {
		var origin topic.ID
		_, _ = hex.Decode(origin[:], []byte(u.FromID)) // written by the broker, so it is valid
		err = q.v.router.RouteDelayed(q.t.Namespace, u.To, &m, origin, &p.route)
	}
	targets := slices.DeleteFunc(p.route.Queues, p.isDeleted)
	if err != nil || len(targets) == 0 {
		return &r.OriginGone, nil
	}
	return r.addFor(ctx, p, targets, &p.route.Message)
}

// readdress applies the source queue's current dead-letter exchange and routing key, if any,
// because the operator may have corrected them. It finds the queue by name, because correcting an
// argument requires recreating the queue.
func (k *keeper) readdress(deadLetter *message.Published, namespace, queue string) {
	t, err := k.v.topics.FindQueue(namespace, queue)
	if err != nil {
		return
	}
	if r, err := rulesOf(t, k.v.requeue); err == nil && r.deadLetters.exchange != nil {
		deadLetter.Exchange = r.deadLetters.exchange
		if r.deadLetters.routingKey != nil {
			deadLetter.RoutingKey = r.deadLetters.routingKey
		}
	}
}
