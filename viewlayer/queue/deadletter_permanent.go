package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// DeadLettersOf implements exchange.DeadLetters.
func DeadLettersOf(t *topic.Topic) (exchange, routingKey []byte) {
	if !hasRules(t) {
		return nil, nil
	}
	r, err := rulesOf(t, Original)
	if err != nil {
		return nil, nil // every use of the queue reports the error
	}
	return r.deadLetters.exchange, r.deadLetters.routingKey
}

// NoteReliance calls topic.Catalog.NoteReliance for the queue's topic.
func (q *Queue) NoteReliance(r topic.Reliance) { q.v.topics.NoteReliance(q.Topic(), r) }

// keepDeadLetterTargets returns the transient queues that may be deleted with their node. It
// excludes dead-letter targets that the source queue's readers cannot redeclare, and makes them
// permanent queues.
func (d *deadLetterState) keepDeadLetterTargets(ctx context.Context, transient []*topic.Topic) ([]*topic.Topic, error) {
	named := slices.DeleteFunc(slices.Clone(transient), func(t *topic.Topic) bool { return t.Hidden })
	targets, err := d.v.router.AwaitingLetters(named)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		if _, err := d.v.topics.MakePermanent(ctx, t); err != nil && !errtype.Is[*topic.UnknownError](err) {
			return nil, err
		}
	}
	return slices.DeleteFunc(transient, func(t *topic.Topic) bool { return !isBound(d.v.latest(t)) }), nil
}
