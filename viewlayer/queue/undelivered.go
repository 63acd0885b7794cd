package queue

import (
	"context"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A message that the broker has accepted, and that would end although nobody has asked for that and
// nobody is told, goes to its vhost's queue __undelivered. deadLetterWriter.keep adds the message
// to the transaction that ends it, and undelivered_restore.go has the only other way into the
// queue. undelivered_sweep.go bounds it, and undelivered_redrive.go offers its messages again.

// Keeping bounds what the queues __undelivered of all vhosts hold. The zero value keeps nothing.
type Keeping struct {
	Time  time.Duration // 0: nothing is kept
	Bytes int64
	// HasVhost keeps the queue out of a vhost that is deleted. Nil stands for all vhosts.
	HasVhost func(name string) bool
	// UnroutableUntil ends the reconnect window of the last restore. It is zero without a restore.
	UnroutableUntil time.Time
}

// The values of x-undelivered-reason.
const (
	keptUnroutable    = "unroutable"     // a dead letter, from its queue to an exchange
	keptTargetFull    = "target_full"    // a dead letter, from its queue to another
	keptNoQueue       = "no_queue"       // a delayed message, from and to its exchange
	keptAfterRestore  = "after_restore"  // an unroutable publish, from and to its exchange
	keptFull          = "full"           // from and to the queue that has refused it
	keptDeliveryLimit = "delivery_limit" // from and to the queue whose default limit it has exceeded
)

const (
	undeliveredPrefix = "undelivered/"
	keptFromPrefix    = "undelivered-from/"

	// keepingPause is for how many milliseconds nothing is kept after the disk has had no room.
	keepingPause = 2000
)

// keeper is what a view knows about keeping undelivered messages.
type keeper struct {
	Keeping
	v           *View
	pausedUntil atomic.Int64 // Unix ms
	restored    afterRestore
	// Each of three warnings has its own pause.
	quietOfName, quietOfBound, quietOfDelayed loglimit.Limiter
}

func readUndelivered(a *arguments, name string, r *rules) {
	r.letters.dropsUndelivered = a.word(name, "keep", "drop") == "drop"
}

// kept is a message on its way to __undelivered.
type kept struct {
	message.Undelivered
	namespace string
	origin    topic.ID // zero if it comes from no topic
	dropped   bool     // a policy or an argument says that it is not to be kept
	otherwise fate     // if it cannot be kept
}

// keptFrom describes a message of q that has not reached a queue or an exchange.
func keptFrom(q *Queue, reason, to string, otherwise fate) kept {
	return kept{
		Undelivered: message.Undelivered{Reason: reason, From: q.t.Name, To: to},
		namespace:   q.t.Namespace, origin: q.t.ID, dropped: q.rules().letters.dropsUndelivered, otherwise: otherwise,
	}
}

// keep adds a message for __undelivered, and returns its fate. The error is errNoRoom or the
// store's.
func (p *deadLetterWriter) keep(ctx context.Context, k kept, m *message.Published) (fate, error) {
	if k.dropped {
		return fateDiscarded, nil
	}
	t, err := p.undeliveredIn(ctx, k.namespace)
	if t == nil {
		return k.otherwise, err
	}
	if k.origin != p.lastOrigin {
		p.lastOrigin, p.lastOriginText = k.origin, hex.EncodeToString(k.origin[:])
	}
	if k.origin != (topic.ID{}) {
		k.FromID = p.lastOriginText
	}
	p.marked, err = p.marker.Mark(*m, k.Undelivered)
	if err != nil {
		return fateTooLarge, nil
	}
	f, err := p.add([]*topic.Topic{t}, &p.marked, fateKept)
	if f == fateKept {
		p.origins[k.origin] = k.namespace
	}
	return f, err
}

// keepStored is keep for a record whose place is q itself: q has given it up, or has refused it.
func (p *deadLetterWriter) keepStored(ctx context.Context, q *Queue, part int, it *item, reason string, otherwise fate) (fate, error) {
	keep := func(annotations *message.Table) (fate, error) {
		m, err := p.converter.Again(it.rec, it.ts, message.Origin{Topic: q.t.Name, Partition: int32(part), Annotations: annotations})
		if err != nil {
			return otherwise, nil
		}
		return p.keep(ctx, keptFrom(q, reason, q.t.Name, otherwise), &m)
	}
	annotations := withAnnotations(p.requeuedWith, p.annotations)
	if f, err := keep(annotations); f != fateTooLarge || annotations == nil {
		return f, err
	}
	return keep(nil) // a message without them is better than none
}

// keepUnrouted is keep for a delayed message that is due without a queue.
func (p *deadLetterWriter) keepUnrouted(ctx context.Context, e *publish.Envelope) (fate, error) {
	namespace, exchange := string(e.Namespace), string(e.Exchange)
	if exchange == "" || !p.v.keeping.hasVhost(namespace) {
		return fateDiscarded, nil // its queue or its vhost was deleted
	}
	return p.keep(ctx, kept{
		Undelivered: message.Undelivered{Reason: keptNoQueue, From: exchange, To: exchange},
		namespace:   namespace, origin: e.Source, otherwise: fateUnroutable, dropped: p.v.keeping.dropsFrom(namespace, exchange),
	}, &e.Message)
}

// dropsFrom reports whether a policy discards an exchange's undelivered messages. The exchange may
// be gone, so the policies are matched by its name.
func (k *keeper) dropsFrom(namespace, exchange string) bool {
	word, _ := k.v.router.Policies().Of(namespace).Match(policy.Exchange, exchange).Effective().Get("undelivered")
	text, _ := word.Text()
	return string(text) == "drop"
}

func (k *keeper) hasVhost(name string) bool { return k.HasVhost == nil || k.HasVhost(name) }

// mayWarn reports whether a warning is due, and then keeps it quiet for a while.
func (k *keeper) mayWarn(l *loglimit.Limiter) bool { return l.Due(k.v.now(), millis(deathLogPause)) }

// mayKeep reports whether undelivered messages are kept at present.
func (k *keeper) mayKeep() bool {
	return k.Time > 0 && k.v.now().UnixMilli() >= k.pausedUntil.Load() &&
		k.v.store.AllHaveRevision(revision.Undelivered) && !k.v.store.Room().Alarm
}

// pause lets messages end without being kept for a while, so that nothing waits for a full
// disk.
func (k *keeper) pause() { k.pausedUntil.Store(k.v.now().UnixMilli() + keepingPause) }

// undeliveredIn returns the queue of a vhost, or nil if nothing can be kept there now. A writer
// asks once for each vhost.
func (p *deadLetterWriter) undeliveredIn(ctx context.Context, namespace string) (t *topic.Topic, err error) {
	t, known := p.undelivered[namespace]
	if !known && p.v.keeping.mayKeep() {
		t, err = p.v.keeping.createQueue(ctx, namespace)
	}
	if err == nil {
		p.undelivered[namespace] = t
	}
	return t, err
}

func undeliveredSpec(namespace string) topic.Spec {
	return topic.Spec{
		Namespace: namespace, Name: topic.UndeliveredName, Partitions: 1, AckPolicy: topic.Delete,
		Durable: true, Hidden: true, Undelivered: true, Config: map[string]string{topic.ConfigMQTT: "false"},
	}
}

// createQueue finds or creates the queue of a vhost. It returns nil if there can be none.
func (k *keeper) createQueue(ctx context.Context, namespace string) (*topic.Topic, error) {
	t, err := k.v.topics.Find(namespace, topic.UndeliveredName)
	if isUnknown(err) {
		if !k.hasVhost(namespace) {
			return nil, nil
		}
		t, err = k.v.topics.Create(ctx, undeliveredSpec(namespace))
	}
	if exists, ok := errors.AsType[*topic.ExistsError](err); ok {
		t, err = exists.Topic, nil
	}
	switch {
	case isDiskFull(err), errors.Is(err, budget.ErrFull):
		k.pause()
		return nil, nil
	case err != nil || t.Undelivered:
		return t, err
	}
	if k.mayWarn(&k.quietOfName) {
		k.v.log.Warnf("undelivered messages of vhost '%s' are dropped, because a client's topic has the name '%s'", namespace, t.Name)
	}
	return nil, nil
}

// appendOrigins appends the operations that note which topics have messages in __undelivered. The
// value differs each time and on each node, so that the removal of a key conflicts with a message
// that it has not seen.
func (p *deadLetterWriter) appendOrigins(ops []logstore.Op) []logstore.Op {
	for id, namespace := range p.origins {
		if id != (topic.ID{}) {
			ops = append(ops, logstore.Put(ofTopic(keptFromPrefix, id), append(digest(p.v.uniqueValue()), namespace...)))
		}
	}
	return ops
}

// keepsAtLimit reports whether the queue keeps a message that exceeds its delivery limit.
// Disconnects alone can use up the default limit, which nobody has asked for. A share leaves the
// message in its topic.
func (q *Queue) keepsAtLimit() bool {
	r := q.rules()
	return r.hasDefaultLimit && r.letters.exchange == nil && !isShare(q.t) && q.v.keeping.Time > 0
}

// BeginKeeping implements publish.Keeper.
func (a *admission) BeginKeeping(taken int, splits bool) {
	a.missed.whole, a.splits = true, splits
	a.missed.open(a.v).letters.SetAside(taken)
}

// orSplit is orTooLarge, unless the gathering can be stored in smaller parts.
func (a *admission) orSplit(f fate, err error) (fate, error) {
	if a.splits && errors.Is(err, errNoRoom) {
		return 0, &publish.FullError{Bytes: a.missed.writer.letters.Bytes(), Queues: 1}
	}
	return orTooLarge(f, err)
}

// KeepRefused implements publish.Keeper.
func (a *admission) KeepRefused(ctx context.Context, t *topic.Topic, rec record.Record, ts int64) error {
	q, err := a.v.queue(t)
	if err != nil {
		return err
	}
	var f fate
	p, it := a.missed.writer, &item{rec: rec, ts: ts}
	if r := q.rules(); r.passesRefusedOn() {
		f, err = p.sendDead(ctx, &r.letters, q, 0, it, message.MaxLength, false)
	} else {
		f, err = p.keepStored(ctx, q, 0, it, keptFull, fateTargetFull)
	}
	if f, err = a.orSplit(f, err); err == nil {
		a.missed.note(q, message.MaxLength, f)
	}
	return err
}

// KeepUnrouted implements publish.Keeper.
func (a *admission) KeepUnrouted(ctx context.Context, e *publish.Envelope) error {
	f, err := a.orSplit(a.missed.writer.keepUnrouted(ctx, e))
	if err == nil {
		a.unrouted[f]++
	}
	return err
}

// orTooLarge turns errNoRoom into fateTooLarge, for a message that no later transaction can take.
func orTooLarge(f fate, err error) (fate, error) {
	if errors.Is(err, errNoRoom) {
		return fateTooLarge, nil
	}
	return f, err
}

// KeptConditions returns the conditions for the operations of AppendKept, which it precedes.
func (a *admission) KeptConditions(ctx context.Context) ([]logstore.Condition, error) {
	return a.missed.conditions(ctx)
}

// AppendKept implements publish.Keeper.
func (a *admission) AppendKept(ops []logstore.Op) ([]logstore.Op, error) {
	return a.missed.appendOps(ops)
}

// EndKeeping implements publish.Keeper.
func (a *admission) EndKeeping(outcome error) (again bool) {
	defer a.missed.reset()
	if outcome != nil {
		return a.missed.mustRepeat(outcome)
	}
	a.missed.committed()
	for f, n := range a.unrouted {
		if fateOutcomes[f] == topic.Lost && n > 0 && a.v.keeping.mayWarn(&a.v.keeping.quietOfDelayed) {
			a.v.log.Warnf("%d delayed messages were due without a queue, and could not be kept", n)
		}
		a.v.topics.End(topic.EndNoQueue, fateOutcomes[f], n)
	}
	return false
}

var _ publish.Keeper = (*admission)(nil)
