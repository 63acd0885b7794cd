package links

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// guardedMax limits the number of queues for which one transaction carries a condition.
const guardedMax = 256

// localTarget stores messages in the same transaction that settles them at a local source.
type localTarget struct {
	*local
	a       *attempt
	queue   *topic.Topic // the target queue; nil if the messages are routed by an exchange
	route   exchange.Route
	most    int        // message limit of the next transaction; low while a queue is full
	guarded []topic.ID // the queues for which that transaction has a condition

	spare *publish.WriteBatch // a reusable empty batch, or nil; allocating one per batch would create five times the garbage
}

func (s *local) target(a *attempt) (target, error) {
	t := &localTarget{local: s, a: a, route: exchange.Route{Publisher: s.principal}, most: a.window()}
	if a.to.queue == "" {
		if name := orEmpty(a.to.exchange); name != "" {
			return t, a.require(func() error { return s.principal.Allow(access.Publish, access.Exchange(name)) })
		}
		return t, nil
	}
	var err error
	if t.queue, err = s.Topics.FindQueue(s.at.vhost, a.to.queue); err != nil {
		return nil, err
	}
	if t.queue.IsReadOnly() {
		return nil, fmt.Errorf("cannot publish to the internal topic '%s'", t.queue.Name)
	}
	s.Topics.NoteReliance(t.queue, topic.OnTopic)
	return t, a.require(func() error { return s.principal.Allow(access.Put, access.Topic(t.queue.Latest())) })
}

var errDiskAlarm = errors.New("the disk is full or its alarm is set, so the broker accepts no messages")

func (t *localTarget) blocker(ctx context.Context) error {
	if t.Store.Stats().DiskFull {
		return errDiskAlarm
	}
	if t.queue == nil {
		return nil
	}
	if space, isLimited, err := t.Queues.CapacityForImport(ctx, t.queue.Latest()); err == nil && isLimited && space <= 0 {
		return &publish.OverflowError{Namespace: t.at.vhost, Queue: t.queue.Name}
	}
	return nil
}

func (t *localTarget) store(ctx context.Context, held []*heldMessage) (int, error) {
	// A local message is always later in the log than the bindings that its publisher saw. A remote
	// message may not be.
	if t.queue == nil && t.a.source == nil && t.Store.IsFollowing() {
		if err := t.Router.CatchUp(ctx); err != nil {
			return 0, err
		}
	}
	t.Router.Refresh()
	for held = held[:min(len(held), t.most)]; ; {
		g := t.spare
		t.spare = nil
		if g == nil {
			g = &publish.WriteBatch{Log: t.Store, Gate: t.Router.Gate(), Quota: t.Router.Quota(t.at.vhost)}
		}
		var plan publish.Plan
		numbers, err := t.accumulate(g, &plan.Txn, held)
		if len(numbers) == 0 {
			return t.refuseFirst(ctx, held[0], err)
		}
		held = held[:len(numbers)]
		var number int
		var why error
		plan.OnRefusal = func(error) publish.Choice {
			for number, why = range g.Refusals() {
				break
			}
			return publish.TryLater
		}
		if err = t.a.commit(ctx, held, g, plan); err == nil {
			g.Reset()
			if g.Cap() <= 2*t.a.share() {
				t.spare = g
			}
			t.count(held)
			t.most = min(2*t.most, t.a.window())
			return len(held), nil
		}
		if errtype.Is[*logstore.DiskFullError](err) {
			return 0, refusal{err}
		}
		if why == nil {
			return 0, err
		}
		taken := max(slices.Index(numbers, number), 0)
		t.most = taken + 1
		if taken > 0 {
			held = held[:taken]
		} else if errtype.Is[*publish.SchemaError](why) {
			return t.refuseFirst(ctx, held[0], flaw{keptRefused, why})
		} else {
			return 0, refusal{why}
		}
	}
}

// accumulate adds messages to a batch until one cannot be added, and returns why. numbers holds
// each added message's index in the batch, or -1 if it is routed nowhere.
func (t *localTarget) accumulate(g *publish.WriteBatch, txn *logstore.Txn, held []*heldMessage) (numbers []int, err error) {
	t.guarded = t.guarded[:0]
	now := t.Now().UnixMilli()
	for _, p := range held {
		number := -1
		if p.flaw != nil {
			return numbers, *p.flaw
		}
		p.copies = 0
		if !p.isDropped {
			if err := t.find(p); err != nil {
				return numbers, err
			}
			if p.copies = len(t.route.Queues); p.copies == 0 && t.a.keepsUnroutable {
				return numbers, flaw{keptUnroutable, errUnroutable}
			}
		}
		if p.copies > 0 {
			// Without the condition, a queue that is deleted meanwhile would count as reached.
			if first := t.route.Queues[0]; !first.Internal && !slices.Contains(t.guarded, first.ID) {
				if len(t.guarded) == guardedMax {
					return numbers, nil
				}
				t.guarded, txn.If = append(t.guarded, first.ID), append(txn.If, first.QueueExists())
			}
		}
		if p.copies > 0 || !p.isDropped && len(t.route.Captures) > 0 {
			number = g.Len()
			if err := g.AddCaptured(t.reached(), t.route.Captures, &t.route.Message, now); errtype.Is[*topic.ImportError](err) {
				return numbers, refusal{err}
			} else if err != nil {
				return numbers, flaw{keptRefused, err}
			}
		}
		numbers = append(numbers, number)
	}
	return numbers, nil
}

// reached returns the route's queues. Like a redrive, a move within the broker skips deduplication:
// it creates no duplicates, and a queue still remembers the ids of its failed messages.
func (t *localTarget) reached() []*topic.Topic {
	queues := t.route.Queues
	if t.a.holder == nil || t.a.limit == noLimit {
		return queues
	}
	queues = slices.Clone(queues) // the router may share the list
	for i, q := range queues {
		if q.DedupWindow > 0 {
			queues[i] = new(*q)
			queues[i].DedupWindow = 0
		}
	}
	return queues
}

// find routes a message. A target queue gets the message regardless of its CC and BCC headers.
func (t *localTarget) find(p *heldMessage) error {
	if t.queue != nil {
		t.route.Queues, t.route.Message = append(t.route.Queues[:0], t.queue.Latest()), p.out
		if err := t.Router.FindCaptures(t.at.vhost, &t.route); err != nil {
			return err
		}
	} else if err := t.Router.Route(t.at.vhost, &p.out, &t.route); errtype.Is[*access.RefusedError](err) {
		return refusal{err}
	} else if isOfExchange(err) && t.a.to.exchange != nil || errors.Is(err, access.ErrUndecided) {
		return err
	} else if err != nil {
		return flaw{keptRefused, err}
	} else {
		t.Router.Remember(t.at.vhost, &p.out, &t.route)
	}
	if t.a.source != nil && t.a.source.Namespace == t.at.vhost {
		t.route.Captures = nil // the message was captured when it was published
	}
	if t.a.source == nil && len(p.out.Body) > t.MessageMax {
		return flaw{keptTooLarge, fmt.Errorf("the message has %d bytes, but amqp.message_max is %d", len(p.out.Body), t.MessageMax)}
	}
	return nil
}

func isOfExchange(err error) bool {
	return errtype.Is[*exchange.UnknownError](err) || errtype.Is[*exchange.InternalError](err)
}

// refuseFirst moves the first message to __undelivered if it can never be delivered. After any
// other error, the message waits.
func (t *localTarget) refuseFirst(ctx context.Context, p *heldMessage, why error) (int, error) {
	f, is := errors.AsType[flaw](why)
	if !is {
		return 0, why
	}
	return t.a.keep(ctx, p, f, t.local)
}

func (t *localTarget) count(held []*heldMessage) {
	for _, p := range held {
		if p.isDropped {
			continue
		}
		t.Router.CountPublished(t.at.vhost, p.out.Exchange, 1, p.copies)
		if p.copies == 0 {
			t.Topics.End(topic.EndUnroutable, topic.Dropped, 1)
		}
	}
}
