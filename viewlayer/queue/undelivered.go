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
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An accepted message that would otherwise be lost silently goes to its vhost's __undelivered
// queue. deadLetterWriter.keep stores it there in the transaction that removes it. The only other
// writer is undelivered_restore.go. undelivered_sweep.go enforces the queue's limits, and
// undelivered_redrive.go redrives its messages.

// Keeping sets the retention limits shared by all __undelivered queues. The zero value keeps
// nothing.
type Keeping struct {
	Time  time.Duration // 0: nothing is kept
	Bytes int64
	// HasVhost reports whether a vhost exists, so that no queue is created in a deleted one. If it is
	// nil, all vhosts are assumed to exist.
	HasVhost func(name string) bool
	// UnroutableUntil ends the reconnect window of the last restore. It is zero without a restore.
	UnroutableUntil time.Time
}

// The values of x-undelivered-reason. Unless noted, the message's From and To are the same.
const (
	keptUnroutable    = "unroutable"     // a dead letter; From is its queue, To the exchange
	keptTargetFull    = "target_full"    // a dead letter; From is its queue, To the full queue
	keptTooLarge      = "too_large"      // its copies do not fit one transaction; From is its queue or delayed exchange
	keptNoQueue       = "no_queue"       // an unroutable delayed message; From is its exchange
	keptAfterRestore  = "after_restore"  // an unroutable publish; From is its exchange
	keptFull          = "full"           // From is the full queue that rejected it
	keptDeliveryLimit = "delivery_limit" // From is the queue whose default limit it exceeded
)

const (
	undeliveredPrefix = "undelivered/"
	keptFromPrefix    = "undelivered-from/"

	// keepingPause is how long, in ms, messages are not kept after a disk-full error.
	keepingPause = 2000
)

// keeper holds a View's state for the __undelivered queues.
type keeper struct {
	Keeping
	v           *View
	pausedUntil atomic.Int64 // Unix ms
	restored    afterRestore
	// Each warning has its own rate limit.
	nameWarning, sizeWarning, delayedWarning loglimit.Limiter
}

func readUndelivered(a *arguments, name string, r *rules) {
	r.deadLetters.dropsUndelivered = a.word(name, "keep", "drop") == "drop"
}

// kept is a message on its way to __undelivered.
type kept struct {
	message.Undelivered
	namespace string
	origin    topic.ID // zero if it comes from no topic
	dropped   bool     // a policy or an argument says to discard the message
	otherwise fate     // the fate if it cannot be kept
}

// keptFrom describes a message of q that has not reached a queue or an exchange.
func keptFrom(q *Queue, reason, to string, otherwise fate) kept {
	return kept{
		Undelivered: message.Undelivered{Reason: reason, From: q.t.Name, To: to},
		namespace:   q.t.Namespace, origin: q.t.ID, dropped: q.rules().deadLetters.dropsUndelivered, otherwise: otherwise,
	}
}

// keep adds a message for __undelivered, and returns its fate. The error is errTxnFull or the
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

// keepStored is like keep for a record that q itself has dropped or rejected.
func (p *deadLetterWriter) keepStored(ctx context.Context, q *Queue, part int, it *item, reason string, otherwise fate) (fate, error) {
	keep := func(annotations *message.Table) (fate, error) {
		m, err := p.converter.Again(it.rec, it.ts, message.Origin{Topic: q.t.Name, Partition: int32(part), Annotations: annotations, ContentType: q.Topic().ContentType()})
		if err != nil {
			return otherwise, nil
		}
		return p.keep(ctx, keptFrom(q, reason, q.t.Name, otherwise), &m)
	}
	annotations := withAnnotations(p.requeuedWith, p.annotations)
	if f, err := keep(annotations); f != fateTooLarge || annotations == nil {
		return f, err
	}
	return keep(nil) // retry without annotations rather than lose the message
}

// keepUnrouted is like keep for a delayed message that is unroutable when it is due.
func (p *deadLetterWriter) keepUnrouted(ctx context.Context, e *publish.Envelope) (fate, error) {
	namespace, exchange := string(e.Namespace), string(e.Exchange)
	if exchange == "" || !p.v.keeping.hasVhost(namespace) {
		return fateDiscarded, nil // its queue or its vhost was deleted
	}
	reason := keptNoQueue
	if e.IsTooLarge {
		reason = keptTooLarge
	}
	return p.keep(ctx, kept{
		Undelivered: message.Undelivered{Reason: reason, From: exchange, To: exchange},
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

// mayWarn reports whether a warning's rate limit allows logging it now.
func (k *keeper) mayWarn(l *loglimit.Limiter) bool { return l.Due(k.v.now(), millis(deathLogPause)) }

// mayKeep reports whether undelivered messages are kept at present.
func (k *keeper) mayKeep() bool {
	return k.Time > 0 && k.v.now().UnixMilli() >= k.pausedUntil.Load() &&
		!k.v.store.FreeSpace().Alarm
}

// pause stops keeping messages for keepingPause, so that a full disk does not block settlements.
func (k *keeper) pause() { k.pausedUntil.Store(k.v.now().UnixMilli() + keepingPause) }

// undeliveredIn returns a vhost's __undelivered queue, or nil if it cannot be used now. The writer
// caches the result.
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

// createQueue finds or creates a vhost's __undelivered queue. It returns nil if that is not
// possible.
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
	if k.mayWarn(&k.nameWarning) {
		k.v.log.Warnf("undelivered messages of vhost '%s' are dropped, because a client's topic has the name '%s'", namespace, t.Name)
	}
	return nil, nil
}

// appendOrigins appends the operations that note which topics have messages in __undelivered. Each
// write has a unique value, so removing a key conflicts with a message that is kept concurrently.
func (p *deadLetterWriter) appendOrigins(ops []logstore.Op) []logstore.Op {
	for id, namespace := range p.origins {
		if id != (topic.ID{}) {
			ops = append(ops, logstore.Put(ofTopic(keptFromPrefix, id), append(digest(p.v.uniqueValue()), namespace...)))
		}
	}
	return ops
}

// keepsAtLimit reports whether a message over the delivery limit goes to __undelivered. This
// applies only to the default limit, which the user did not choose and which disconnects alone can
// exhaust. It does not apply to a share, whose topic still has the message.
func (q *Queue) keepsAtLimit() bool {
	r := q.rules()
	return r.hasDefaultLimit && r.deadLetters.exchange == nil && !isShare(q.t) && q.v.keeping.Time > 0
}

// BeginKeeping implements publish.Keeper.
func (a *admission) BeginKeeping(taken int, splits bool) {
	a.missed.whole, a.splits = true, splits
	a.missed.open(a.v).deadLetters.SetAside(taken)
}

// orSplit is like orTooLarge, but returns a *publish.FullError if the caller can retry with fewer
// messages.
func (a *admission) orSplit(f fate, err error) (fate, error) {
	if a.splits && errors.Is(err, errTxnFull) {
		return 0, &publish.FullError{Bytes: a.missed.writer.deadLetters.Bytes(), Queues: 1}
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
		f, err = p.sendDead(ctx, &r.deadLetters, q, 0, it, message.MaxLength, false)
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

// orTooLarge turns errTxnFull into fateTooLarge, for a message that no later transaction can hold.
func orTooLarge(f fate, err error) (fate, error) {
	if errors.Is(err, errTxnFull) {
		return fateTooLarge, nil
	}
	return f, err
}

// KeptConditions returns the conditions for the operations of AppendKept. Call it first.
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
		if fateOutcomes[f] == topic.Lost && n > 0 && a.v.keeping.mayWarn(&a.v.keeping.delayedWarning) {
			a.v.log.Warnf("%d delayed messages are lost: they were unroutable when due, and could not be kept in __undelivered", n)
		}
		a.v.topics.End(topic.EndNoQueue, fateOutcomes[f], n)
	}
	return false
}

var _ publish.Keeper = (*admission)(nil)
