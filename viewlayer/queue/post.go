package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// post writes and routes the dead letters of one transaction. All queues share a pool of posts, so
// an idle queue or channel holds none of this memory.
type post struct {
	v        *View
	now      int64 // Unix ms
	caughtUp bool
	finder   finder
	writer   message.LetterWriter
	letter   message.Published
	route    exchange.Route
	letters  exchange.Gathering
	rooms    map[topic.ID]*room // of the targets that refuse messages when they are full
}

func (v *View) openPost() *post {
	p, _ := v.posts.Get().(*post)
	if p == nil {
		p = &post{v: v, letters: exchange.Gathering{Log: v.store, Holds: true}, rooms: map[topic.ID]*room{}}
	}
	p.now, p.caughtUp = v.now().UnixMilli(), !v.shared
	return p
}

func (p *post) close() {
	p.letters.Reset()
	clear(p.rooms)
	if p.finder.memory = nil; p.finder.size()+p.letters.Cap() <= 2*copyKept {
		p.v.posts.Put(p)
	}
}

// sendDead adds the dead letter of a message, and returns what becomes of the message.
func (p *post) sendDead(ctx context.Context, letters *deadLettering, q *Queue, part int, it *item, reason message.Reason) (fate, error) {
	death := message.Death{
		Origin: message.Origin{Topic: q.t.Name, Partition: int32(part)}, Reason: reason, Time: p.now,
		Exchange: letters.exchange, RoutingKey: letters.routingKey,
	}
	if p.writer.Write(it.rec, it.ts, &death, &p.letter) != nil {
		return fateTooLarge, nil
	}
	return p.send(ctx, q)
}

// send routes p.letter and adds it for its targets.
func (p *post) send(ctx context.Context, from *Queue) (fate, error) {
	if !p.caughtUp { // another node may have just answered that a binding or a queue exists
		if err := p.v.router.CatchUp(ctx); err != nil {
			return 0, err
		}
		p.caughtUp = true
	}
	cyclic, err := p.v.router.RouteDeadLetter(from.t.Namespace, &p.letter, &p.route)
	targets := slices.DeleteFunc(p.route.Queues, p.isDeleted)
	switch {
	case err != nil, len(targets) == 0 && !cyclic:
		return fateUnroutable, nil
	case len(targets) == 0:
		return fateCycle, nil
	}
	open, err := p.withRoom(ctx, targets)
	if err != nil || len(open) == 0 || len(open) < len(targets) && from.rules().letters.atLeastOnce {
		return fateTargetFull, err
	}
	return p.add(open, &p.route.Message, fateSent)
}

// isDeleted reports whether a target is gone. Its bindings outlive it for a moment.
func (p *post) isDeleted(t *topic.Topic) bool { return !t.Internal && !p.v.exists(t) }

// withRoom returns the targets that take p.letter, in the memory of targets. It takes none of their
// locks, because queues may dead-letter to each other.
func (p *post) withRoom(ctx context.Context, targets []*topic.Topic) (open []*topic.Topic, err error) {
	open = targets[:0]
	for _, t := range targets {
		if t.Overflow == topic.RejectPublish && p.rooms[t.ID] == nil {
			if p.rooms[t.ID], err = p.v.roomIn(ctx, p.v.accountOf(t), exactly); err != nil {
				return nil, err
			}
		}
		if r := p.rooms[t.ID]; r == nil || r.fits(len(p.letter.Body)) {
			open = append(open, t)
		}
	}
	return open, nil
}

// add adds a letter, and returns the given fate if the letter fits.
func (p *post) add(targets []*topic.Topic, m *message.Published, added fate) (fate, error) {
	if p.letters.Add(targets, m, p.now) != nil {
		if p.letters.Len() > 0 {
			return 0, errNoRoom
		}
		return fateTooLarge, nil
	}
	for _, t := range targets {
		if r := p.rooms[t.ID]; r != nil {
			r.add(len(m.Body))
		}
	}
	return added, nil
}
