package queue

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// A round looks at every topic, so the pause after it grows with their number. That bounds the
	// share of a processor that the rounds take.
	expiryPause         = 100 * time.Millisecond
	expiryPausePerTopic = 200 * time.Microsecond
	expiryPauseLeast    = 10 * time.Millisecond
	// expiryWorkers is how many queues a round works on at once, so that they share disk syncs.
	expiryWorkers = 16
	// expiryRetry is how long a queue is left alone after a failure, so that it delays no other.
	expiryRetry = 30 * time.Second
	// expiryRetryFull replaces expiryRetry if the disk had no room for dead letters.
	expiryRetryFull = time.Second
)

// Expirer removes the expired messages that no take meets, and deletes the queues that have been
// unused for their x-expires. One node of a cluster runs it; two at once remove nothing twice. An
// Expirer belongs to one goroutine.
type Expirer struct {
	v       *View
	watches map[topic.ID]*watch // nil before the first round
	round   uint64
	pause   time.Duration // the shortest of the watches

	annotated string // where removeStrayAnnotations goes on
}

// watch is what the Expirer remembers of a queue between two rounds.
type watch struct {
	t       *topic.Topic
	parts   []partWatch
	round   uint64 // the last round that found the queue
	retryAt int64  // Unix ms
	pause   time.Duration

	parks    bool  // the queue may have parked dead letters
	resendAt int64 // Unix ms

	expires   time.Duration // 0: the queue does not expire
	use       lastUse
	idleSince time.Time // zero while the queue has consumers
	unused    bool      // the queue has been idle for expires
	wasRead   bool      // the last look for readers has found some
}

// partWatch is what the Expirer remembers of a partition.
type partWatch struct {
	cursor  cursor
	outlook outlook // due is 0 until the heads have been read
}

// NewExpirer returns an Expirer for all queues of the log.
func (v *View) NewExpirer() *Expirer { return &Expirer{v: v} }

// Reset restarts the x-expires period of every queue. The caller resets the Expirer while the node
// does not lead or has no majority, because clients may be unable to use their queues then.
func (e *Expirer) Reset() { e.watches = nil }

// Round expires what is due, and returns the pause before the next round.
func (e *Expirer) Round(ctx context.Context) (pause time.Duration, err error) {
	if e.watches == nil {
		if err := e.v.removeStrayUses(ctx); err != nil {
			return 0, fmt.Errorf("removing keys of deleted queues: %w", err)
		}
		e.watches = map[topic.ID]*watch{}
	}
	if err := e.removeStrayAnnotations(ctx); err != nil {
		return 0, fmt.Errorf("removing the annotations of ended messages: %w", err)
	}
	topics, err := e.v.topics.All()
	if err != nil {
		return 0, err
	}
	due := e.findDue(topics)
	return e.pause + time.Duration(len(topics))*expiryPausePerTopic, e.expireAll(ctx, due)
}

// Rest spends the part of a round's pause that a new queue with a short TTL may cut short, and
// returns the remainder.
func (e *Expirer) Rest(ctx context.Context, pause time.Duration) time.Duration {
	optional := e.pause - expiryPauseLeast
	select {
	case <-ctx.Done():
	case <-e.v.shortTTL:
	case <-e.v.after(optional):
	}
	return pause - optional
}

// announceShortTTL ends the Expirer's Rest if the queue needs rounds more often than usual.
func (q *Queue) announceShortTTL() {
	if q.rules().expiryPause() < expiryPause {
		notify(q.v.shortTTL)
	}
}

// expiryPause returns the pause between rounds that a queue needs. Applications use a TTL with a
// dead-letter exchange as a timer, and a short timer must not take many times as long.
func (r *rules) expiryPause() time.Duration {
	if r.letters.exchange == nil || r.ttl == never {
		return expiryPause
	}
	return min(max(millis(r.ttl)/10, expiryPauseLeast), expiryPause)
}

// findDue updates the watches and returns those with work to do. It reads from the disk only to
// measure a queue whose bytes are limited.
func (e *Expirer) findDue(topics []*topic.Topic) (due []*watch) {
	e.round++
	e.pause = expiryPause
	now := e.v.now().UnixMilli()
	for _, t := range topics {
		if !t.IsQueue() {
			continue // there is nothing to delete, and takes and counts skip what has expired
		}
		if t.MovedTo != "" && e.v.countParked(t) == 0 {
			continue // neither its messages nor the queue itself expire
		}
		if !hasRules(t) && !e.v.hasRecords(t) {
			continue // nothing can be due, and a watch would add a quarter to an idle queue's memory
		}
		w := e.watches[t.ID]
		if w == nil || w.t != t && !w.t.Imposed().Equal(t.Imposed()) {
			w = &watch{pause: expiryPause}
			_, w.parks = e.v.parkedShard(t)                    // it outlives the policy that asked for it
			if r, err := rulesOf(t, e.v.requeue); err == nil { // every use of the queue reports the error
				w.expires, w.pause = r.expires, r.expiryPause()
			}
			e.watches[t.ID] = w
		}
		for w.t = t; len(w.parts) < len(t.Shards); {
			w.parts = append(w.parts, partWatch{newCursor(t.ID, len(w.parts)), outlook{noHeads, never}})
		}
		e.pause = min(e.pause, w.pause)
		w.round, w.unused = e.round, w.expires > 0 && e.idleTime(w) >= w.expires
		if now >= w.retryAt && (w.unused || e.hasDead(w, now) || e.isResendDue(w, now)) {
			due = append(due, w)
		}
	}
	maps.DeleteFunc(e.watches, func(_ topic.ID, w *watch) bool { return w.round != e.round })
	return due
}

// idleTime returns for how long the rounds have found the queue unused.
func (e *Expirer) idleTime(w *watch) time.Duration {
	use := e.v.lastUseOf(w.t.ID) // before the count, so that a consumer that comes later changes it
	if e.v.takersOf(w.t).some() {
		w.idleSince = time.Time{}
		return 0
	}
	now := e.v.now()
	if w.idleSince.IsZero() || !use.equal(w.use) {
		w.use, w.idleSince = use, now
	}
	return now.Sub(w.idleSince)
}

// hasDead reports whether a queue may have messages to remove. A moved queue removes none, and is
// watched only for the dead letters that it parked before the move.
func (e *Expirer) hasDead(w *watch, now int64) bool {
	return w.t.MovedTo == "" && (e.isHeadDue(w, now) || e.isOverLimit(w))
}

// isHeadDue reports whether a queue's heads have expired or have to be read. Heads that have moved
// since the last round are not read: the takes that move them remove the expired messages.
func (e *Expirer) isHeadDue(w *watch, now int64) (due bool) {
	e.v.mu.Lock()
	q := e.v.queues[w.t.ID]
	e.v.mu.Unlock()
	for i, sh := range w.t.Shards {
		p := &w.parts[i]
		h, err := e.v.headsOf(q, i, sh, p.cursor)
		switch {
		case err != nil:
			return true // expire meets the error again and reports it
		case h != p.outlook.heads:
			p.outlook = outlook{heads: h}
		case h != noHeads && now >= p.outlook.due:
			due = true
		}
	}
	return due
}

func (e *Expirer) isOverLimit(w *watch) bool {
	if w.t.Overflow != topic.DropHead || !e.v.hasRecords(w.t) {
		return false // a policy may limit very many idle queues, which then need no account
	}
	l, err := e.v.overLimit(w.t)
	return l.messages > 0 || err != nil
}

func (e *Expirer) isResendDue(w *watch, now int64) bool {
	return w.parks && now >= w.resendAt && e.v.countParked(w.t) > 0
}

// expireAll works on the queues that are due, and returns one of their errors.
func (e *Expirer) expireAll(ctx context.Context, due []*watch) error {
	return logstore.TryInParallel(e.v.spawn, expiryWorkers, len(due), func(i int) error { return e.expire(ctx, due[i]) })
}

func (e *Expirer) expire(ctx context.Context, w *watch) (err error) {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case w.unused:
		err = e.expireUnused(ctx, w)
	default:
		err = e.expireMessages(ctx, w)
	}
	if err == nil || isDeleted(err) || errors.Is(err, logstore.ErrNotYet) { // a later round finds it due
		return nil
	}
	if isDiskFull(err) { // the store has logged it, and expiry in other queues makes room
		w.retryAt = e.v.now().Add(expiryRetryFull).UnixMilli()
		return nil
	}
	w.retryAt = e.v.now().Add(expiryRetry).UnixMilli()
	return fmt.Errorf("queue '%s' in vhost '%s': %w", w.t.Name, w.t.Namespace, err)
}

func (e *Expirer) expireMessages(ctx context.Context, w *watch) error {
	q, err := e.v.queue(w.t)
	if err != nil {
		return err
	}
	if e.isResendDue(w, e.v.now().UnixMilli()) {
		if err := q.resendParked(ctx); err != nil {
			return err
		}
		w.resendAt = e.v.now().UnixMilli() + parkedPause + e.v.countParked(w.t)/parkedPerMilli
	}
	if w.t.MovedTo != "" {
		return nil
	}
	if q, err = q.lock(ctx); err != nil {
		return err
	}
	defer q.taking.unlock()
	err = q.expireHeads(ctx)
	for i := range min(len(w.parts), len(q.parts)) {
		w.parts[i].outlook = q.parts[i].outlook
	}
	return err
}
