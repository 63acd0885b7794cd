package links

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const (
	// busyPoll is the longest pause between two checks of a queue whose consumers are busy. If a
	// check has to ask other nodes, the pause grows to remotePoll.
	busyPoll, remotePoll = 20 * time.Millisecond, 250 * time.Millisecond
	// creditMaxAge is how long other nodes' credit is cached, where an estimate is enough.
	creditMaxAge = time.Second
	// creditWait is how long the link waits for new credit before it cancels its upstream consumer.
	// longCreditWait applies while consumers are processing a read-ahead. It also gives consumers on
	// other nodes time to claim messages, unless it would delay messages that they have credit for.
	creditWait, longCreditWait = 50 * time.Millisecond, 500 * time.Millisecond
	// Consumers that accept at least readAheadMin messages in readAheadTime get that many messages in
	// advance. Otherwise each of their prefetches would cost a round trip and an fsync.
	readAheadTime, readAheadMin = time.Second, 3
)

// errSated ends the upstream consumer of a federated queue. It is not a failure.
var errSated = errors.New("the queue's consumers accept no more messages")

// demand limits a federated queue to the messages that its consumers can accept. It belongs to the
// attempt's goroutine, except that watch runs alongside each upstream consumer.
type demand struct {
	a             *attempt
	q             *queue.Queue
	keepsConsumer bool // the upstream consumer stays while the consumers here are busy
	// gatesStores means that the link holds messages back before it stores them. Otherwise the
	// upstream consumer's prefetch follows the demand, and the link holds back only the messages
	// that the queue might drop.
	gatesStores bool

	// These fields describe the current upstream consumer.
	prefetch  int
	supplying context.Context
	stop      context.CancelCauseFunc
	isActive  atomic.Bool // the link has stored messages since watch last checked

	mu      sync.Mutex
	pending int64   // stored messages that no consumer has accepted yet
	filling int64   // messages that only filled idle consumers' prefetch, which says nothing about their speed
	recent  float64 // exponentially decaying count of the other accepted messages
	ready   int64   // ready messages at the last measurement
	limits  queueLimits

	measured, stored, asked time.Time
	elsewhere               int64 // the last reported credit of other nodes' consumers
}

// capacity is one measurement of a federated queue.
type capacity struct {
	space    int   // how many more messages the queue should get
	prefetch int   // the best prefetch for the upstream consumer; at least 1
	idle     int64 // the credit of consumers that are not known to be fast
	patience time.Duration
	isRemote bool // other nodes have consumers
	// mustHold means that messages can expire and no consumer is waiting for one. Storing a
	// read-ahead now would lose messages that RabbitMQ leaves at the upstream.
	mustHold bool
}

// poll returns the delay before the next measurement, given when the consumers became busy.
func (c capacity) poll(since time.Time) time.Duration {
	if c.isRemote {
		return min(max(time.Since(since)/4, time.Millisecond), remotePoll)
	}
	return min(time.Since(since)+time.Millisecond/4, busyPoll)
}

// measure returns the queue's capacity, which is 0 if the queue has no consumers or cannot be read.
func (d *demand) measure(stored int) capacity {
	d.mu.Lock()
	defer d.mu.Unlock()
	ready, credit, others, err := d.q.Demand(d.a.lifetime)
	if err != nil || credit == 0 && !d.q.HasConsumersFrom(0) {
		d.pending, d.recent = 0, 0
		return capacity{prefetch: 1, patience: creditWait}
	}
	d.limits.refresh(d.a.b.Queues, d.q.Topic())
	if stored > 0 {
		d.pending, d.stored = d.pending+int64(stored), time.Now()
	}
	// A read-ahead exceeds the credit anyway, so its batches need not wait for other nodes.
	readsAhead := d.recent >= readAheadMin && d.limits.allowReadAhead() && (stored > 0 || ready > 0)
	if len(others) == 0 {
		d.elsewhere = 0
	} else if !readsAhead || time.Since(d.asked) >= creditMaxAge {
		d.elsewhere = d.q.Unspent(d.a.runner.o.CreditOn(d.a.lifetime, others, d.q.Topic().ID))
		d.asked = time.Now()
	}
	c := d.capacityFor(ready, credit+d.elsewhere, int64(d.a.window()))
	if c.isRemote = len(others) > 0; c.isRemote && (ready > 0 || d.prefetch == 1) {
		c.patience = longCreditWait
	}
	isAwaited := credit > ready || ready == 0 && d.elsewhere > 0 // otherwise a stale value of elsewhere is good enough
	if c.mustHold = d.limits.expires() && !isAwaited; c.mustHold && d.gatesStores {
		c.space = 0
	}
	return c
}

// capacityFor computes the capacity, and updates the estimate of the consumers' speed. The caller
// holds mu.
func (d *demand) capacityFor(ready, credit, window int64) capacity {
	c := capacity{patience: creditWait}
	accepted := max(d.pending-ready, 0)
	filled := min(accepted, d.filling)
	d.pending, d.filling = d.pending-accepted, d.filling-filled
	d.recent = d.recent*math.Exp(-time.Since(d.measured).Seconds()/readAheadTime.Seconds()) + float64(accepted-filled)
	d.measured, d.ready = time.Now(), ready

	// Messages that leave long after they were stored may have expired, perhaps on another node.
	if !d.limits.allowReadAhead() || time.Since(d.stored) > readAheadTTLMin/2 {
		d.recent = 0
	}
	var ahead int64
	if d.recent >= readAheadMin {
		ahead, c.patience = min(int64(d.recent), 2*window), longCreditWait
	} else {
		c.idle = credit
	}
	if depth := d.limits.depth(); depth > 0 {
		credit = min(credit, depth)
		ahead = min(ahead, depth-credit)
	}
	c.space, c.prefetch = int(credit+ahead-ready), int(min(max(credit+ahead/2, 1), window))
	return c
}

// await waits until the queue has room, and chooses the prefetch of the next upstream consumer.
func (d *demand) await(ctx context.Context, from side) error {
	for began, counted := time.Now(), time.Now(); ctx.Err() == nil; {
		if t, err := d.a.b.Topics.FindQueue(d.a.Vhost, d.a.object); err != nil || t.ID != d.q.Topic().ID {
			return errAgain
		}
		if !d.q.HasConsumersFrom(0) {
			d.a.noteBacklog(nil) // counting would keep an unused upstream queue from expiring
			d.a.awaitLook(ctx)
		} else if c := d.measure(0); c.space < c.prefetch {
			if s, isRemote := from.(*remoteVhost); isRemote && time.Since(counted) > countEvery {
				counted = time.Now()
				if n, _, err := s.count(d.a.from.queue); err == nil { // the next consumer reports an error
					d.a.noteBacklog(&n)
				}
			}
			tick.Sleep(ctx, c.poll(began))
		} else {
			d.prefetch, d.filling = c.prefetch, c.idle
			return nil
		}
	}
	return ctx.Err()
}

// awaitCapacity polls until the queue has room for n messages, or the upstream consumer should end.
func (d *demand) awaitCapacity(c capacity, n int) capacity {
	for began := time.Now(); c.space < n && d.supplying.Err() == nil; {
		if !d.keepsConsumer && time.Since(began) > c.patience {
			break
		}
		d.isActive.Store(true)
		tick.Sleep(d.supplying, c.poll(began))
		c = d.measure(0)
	}
	return c
}

// admit returns the messages that may be stored now, or errSated.
func (d *demand) admit(held []*heldMessage) ([]*heldMessage, error) {
	d.isActive.Store(true)
	d.mu.Lock()
	d.limits.noteMessages(held, d.pending == 0)
	mayDrop := d.limits.mayDrop(d.ready + int64(len(held)))
	d.mu.Unlock()
	space := len(held)
	if d.gatesStores {
		space = d.awaitCapacity(d.measure(0), 1).space
	} else if mayDrop {
		space = d.hold()
	}
	if space <= 0 {
		return nil, errSated
	}
	return held[:min(space, len(held))], nil
}

// hold waits for room as long as the queue has consumers. It outlasts the upstream consumer,
// because a requeue would count against the upstream's delivery limit.
func (d *demand) hold() (space int) {
	for began := time.Now(); d.a.lifetime.Err() == nil && d.q.HasConsumersFrom(0); {
		c := d.measure(0)
		if c.space > 0 && !c.mustHold {
			return c.space
		}
		tick.Sleep(d.a.lifetime, c.poll(began))
	}
	return 0
}

// noteStored records that messages were stored. It runs before they are acknowledged, because the
// acknowledgement lets the upstream send more.
func (d *demand) noteStored(n int) {
	if c := d.measure(n); !d.gatesStores && !d.fits(d.awaitCapacity(c, d.prefetch)) {
		d.stop(errSated)
	}
}

// fits reports whether the upstream consumer can stay. A new prefetch needs a new consumer, so the
// prefetch grows only in large steps.
func (d *demand) fits(c capacity) bool {
	if d.gatesStores {
		return c.space > 0 || d.keepsConsumer
	}
	isTooSmall := c.prefetch > d.prefetch && c.prefetch >= min(4*d.prefetch, d.a.window())
	return c.space >= d.prefetch && !isTooSmall
}

// watch ends the upstream consumer if the demand changes while no message arrives.
func (d *demand) watch() {
	for d.a.awaitLook(d.supplying) {
		if !d.q.HasConsumersFrom(0) || !d.isActive.Swap(false) && !d.hasJustAsked() && !d.fits(d.measure(0)) {
			d.stop(errSated)
		}
	}
}

func (d *demand) hasJustAsked() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.asked) < creditMaxAge
}
