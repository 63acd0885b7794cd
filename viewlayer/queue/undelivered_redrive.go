package queue

import (
	"context"
	"encoding/hex"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offerAgain adds a message of __undelivered to the writer if its intended place takes it now, and
// returns the counter of its outcome. All queues of that place get the message, or none does.
func (r *redrive) offerAgain(ctx context.Context, q *Queue, p *deadLetterWriter, it *item) (*int64, error) {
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
		_, _ = hex.Decode(origin[:], []byte(u.FromID)) // the broker has written it
		err = q.v.router.RouteDelayed(q.t.Namespace, u.To, &m, origin, &p.route)
	}
	targets := slices.DeleteFunc(p.route.Queues, p.isDeleted)
	if err != nil || len(targets) == 0 {
		return &r.OriginGone, nil
	}
	return r.addFor(ctx, p, targets, &p.route.Message)
}

// readdress gives a dead letter the dead-letter exchange and routing key that its queue has now, if
// it has any, because a wrong name in a policy is mended there. It goes by the queue's name,
// because a wrong argument is mended by declaring the queue anew.
func (k *keeper) readdress(letter *message.Published, namespace, queue string) {
	t, err := k.v.topics.Find(namespace, queue)
	if err != nil {
		return
	}
	if r, err := rulesOf(t, k.v.requeue); err == nil && r.letters.exchange != nil {
		letter.Exchange = r.letters.exchange
		if r.letters.routingKey != nil {
			letter.RoutingKey = r.letters.routingKey
		}
	}
}
