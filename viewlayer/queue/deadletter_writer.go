package queue

import (
	"context"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// deadLetterWriter writes and routes the dead letters of one transaction. All queues share a pool
// of writers, so an idle queue or channel holds none of this memory.
type deadLetterWriter struct {
	v           *View
	now         int64 // Unix ms
	caughtUp    bool
	finder      finder
	writer      message.LetterWriter
	deadLetter  message.Published
	route       exchange.Route
	deadLetters publish.WriteBatch
	fills       map[topic.ID]*fill // of the targets that refuse messages when they are full
	refusals    refusals

	annotations  message.Table  // added to every dead letter
	requeuedWith *message.Table // annotations from earlier requeues of the current message, or nil

	// undelivered.go uses the following fields.
	converter      message.Converter
	marker         message.UndeliveredWriter
	marked         message.Published
	lastOrigin     topic.ID // the ID cached in lastOriginText
	lastOriginText string
	undelivered    map[string]*topic.Topic // by vhost; see undeliveredIn
	origins        map[topic.ID]string     // the source queues of kept messages, with their vhosts
}

type deadLetterState struct {
	v       *View
	writers sync.Pool // of *deadLetterWriter
}

func (d *deadLetterState) openWriter() *deadLetterWriter {
	p, _ := d.writers.Get().(*deadLetterWriter)
	if p == nil {
		p = &deadLetterWriter{v: d.v, deadLetters: publish.WriteBatch{Log: d.v.store, Holds: true}, fills: map[topic.ID]*fill{}}
		p.undelivered, p.origins = map[string]*topic.Topic{}, map[topic.ID]string{}
	}
	p.now, p.caughtUp = d.v.now().UnixMilli(), !d.v.clustered
	return p
}

func (p *deadLetterWriter) close() {
	p.deadLetters.Reset()
	clear(p.fills)
	clear(p.undelivered)
	clear(p.origins)
	p.refusals, p.annotations = refusals{}, message.Table{}
	p.finder.memory, p.finder.patient = nil, false
	if p.finder.size()+p.deadLetters.Cap() <= 2*reusedBufferMax {
		p.v.deadLetters.writers.Put(p)
	}
}

// sendDead builds and routes a message's dead letter, and returns its fate. See send for parks.
func (p *deadLetterWriter) sendDead(ctx context.Context, deadLetters *deadLettering, q *Queue, part int, it *item, reason message.Reason, parks bool) (fate, error) {
	if !p.write(deadLetters, q, part, it, reason) {
		return fateTooLarge, nil
	}
	return p.send(ctx, q, parks)
}

// write builds p.deadLetter, and reports whether its headers are within the size limit.
func (p *deadLetterWriter) write(deadLetters *deadLettering, q *Queue, part int, it *item, reason message.Reason) bool {
	death := message.Death{
		Origin: message.Origin{Topic: q.t.Name, Partition: int32(part), Annotations: p.requeuedWith, ContentType: q.Topic().ContentType()},
		Reason: reason, Time: p.now, Exchange: deadLetters.exchange, RoutingKey: deadLetters.routingKey, Annotations: p.annotations,
	}
	if (!p.annotations.IsEmpty() || p.requeuedWith != nil) && p.writer.Write(it.rec, it.ts, &death, &p.deadLetter) == nil {
		return true
	}
	death.Annotations, death.Origin.Annotations = message.Table{}, nil // retry without annotations rather than lose the dead letter
	return p.writer.Write(it.rec, it.ts, &death, &p.deadLetter) == nil
}

// send routes p.deadLetter and adds it for its targets. With parks, the dead letter is added for
// all targets or none, and the caller parks it in the second case.
func (p *deadLetterWriter) send(ctx context.Context, from *Queue, parks bool) (fate, error) {
	if err := p.catchUp(ctx); err != nil {
		return 0, err
	}
	p.refusals.begin(p.deadLetters.Len())
	f, err := p.deliver(ctx, from, parks)
	if err != nil {
		p.refusals.undo()
	}
	return f, err
}

// catchUp must be called before routing, so that this node sees the bindings and queues that other
// nodes have just confirmed.
func (p *deadLetterWriter) catchUp(ctx context.Context) (err error) {
	if !p.caughtUp {
		err = p.v.router.CatchUp(ctx)
		p.caughtUp = err == nil
	}
	return err
}

// deliver implements send. passOn calls it again for each full target that forwards the dead
// letter.
func (p *deadLetterWriter) deliver(ctx context.Context, from *Queue, parks bool) (f fate, err error) {
	cyclic, err := p.v.router.RouteDeadLetter(from.t.Namespace, &p.deadLetter, &p.route)
	targets := slices.DeleteFunc(p.route.Queues, p.isDeleted)
	switch {
	case err == nil && len(targets) > 0:
	case err == nil && cyclic:
		return fateCycle, nil
	case parks:
		return fateUnroutable, nil
	default:
		return p.keep(ctx, keptFrom(from, keptUnroutable, string(p.deadLetter.Exchange), fateUnroutable), &p.deadLetter)
	}
	open, full, err := p.withCapacity(ctx, targets)
	if err != nil || len(full) > 0 && parks {
		return fateTargetFull, err
	}
	if len(open) > 0 {
		if f, err = p.add(open, &p.route.Message, fateSent); f != fateSent || err != nil || len(full) == 0 {
			return f, err
		}
	}
	return p.handleFullTargets(ctx, from, full, len(open) > 0)
}

// isDeleted reports whether a target is gone. Its bindings are removed a little later.
func (p *deadLetterWriter) isDeleted(t *topic.Topic) bool { return !t.Internal && !p.v.exists(t) }

// withCapacity splits targets into the queues that have space for p.deadLetter and the full ones.
// open reuses the targets slice. It does not lock the queues, because queues that dead-letter to
// each other would deadlock.
func (p *deadLetterWriter) withCapacity(ctx context.Context, targets []*topic.Topic) (open, full []*topic.Topic, err error) {
	var replaced []*topic.Topic // a cutover omits their copies, which therefore need no space
	for _, t := range targets {
		if t.Overflow == topic.RejectPublish && p.v.isReplacedIn(t, targets) {
			replaced = append(replaced, t)
		}
	}
	open = targets[:0]
	for _, t := range targets {
		if t.Overflow == topic.RejectPublish && p.fills[t.ID] == nil {
			if p.fills[t.ID], err = p.v.fillOf(ctx, p.v.states.of(t), exactly); err != nil {
				return nil, nil, err
			}
		}
		if r := p.fills[t.ID]; r == nil || r.fits(len(p.deadLetter.Body)) || slices.Contains(replaced, t) {
			open = append(open, t)
		} else {
			full = append(full, t)
		}
	}
	return open, full, nil
}

// add adds a dead letter to the transaction, and returns the given fate if it fits.
func (p *deadLetterWriter) add(targets []*topic.Topic, m *message.Published, added fate) (fate, error) {
	if p.deadLetters.Add(targets, m, p.now) != nil {
		if p.deadLetters.Len() > 0 {
			return 0, errTxnFull
		}
		return fateTooLarge, nil
	}
	for _, t := range targets {
		if r := p.fills[t.ID]; r != nil && !p.v.isReplacedIn(t, targets) {
			r.add(len(m.Body))
		}
	}
	return added, nil
}
