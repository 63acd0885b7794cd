package rabbitmq

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// A source may allow few connections, and its publishers still need theirs. Only a few queues and
// streams therefore have dedicated connections at a time, and the others wait for their turns. With
// Follow, the queues share a connection (channels.go), so hundreds are read at once. An empty queue
// is not consumed until a watcher finds a message in it.
//
// A queue with x-expires must not be deleted at the source while it waits. The watcher's query
// renews a classic queue. Only a consumer renews a quorum queue, so such a queue gets a turn before
// it expires.

const (
	// turnsMax is how many queues, or streams, are read over dedicated connections.
	turnsMax = 4
	// turnTime is how long a busy queue is read while others wait.
	turnTime = 2 * time.Second
	// watchedMax bounds the connections that the watcher keeps. For any further vhost, it reconnects
	// at each poll.
	watchedMax = 8
)

// errGaveWay ends a turn after which the queue needs another turn.
var errGaveWay = errors.New("another queue has its turn")

// turns is a semaphore that grants turns in request order.
type turns struct {
	places chan struct{}
	askers atomic.Int64 // number of callers that wait for or have a turn
}

func newTurns(places int) *turns { return &turns{places: make(chan struct{}, places)} }

// with runs a step once it gets a turn, or without a turn when the step is overdue.
func (t *turns) with(ctx context.Context, overdue <-chan time.Time, step func() error) error {
	t.askers.Add(1)
	defer t.askers.Add(-1)
	select {
	case t.places <- struct{}{}:
		defer func() { <-t.places }()
	case <-overdue:
	case <-ctx.Done():
		return ctx.Err()
	}
	return step()
}

// isWanted reports whether a turn that began at the given time should end, because others are
// waiting.
func (t *turns) isWanted(began time.Time, isIdle bool) bool {
	return t.askers.Load() > int64(cap(t.places)) && (isIdle || time.Since(began) > turnTime)
}

// inTurns repeats a step for as long as it gives way to others.
func (r *RabbitMQ) inTurns(ctx context.Context, q *rabbitQueue, step func(context.Context, *rabbitQueue) error) error {
	t := r.queueTurns
	if q.isStream {
		t = r.ownTurns
	}
	for {
		moved := q.moved
		if err := t.with(ctx, q.overdue(), func() error { return step(ctx, q) }); !errors.Is(err, errGaveWay) {
			return err
		}
		if err := q.rest(ctx, q.moved == moved); err != nil {
			return err
		}
	}
}

// overdue returns a channel that fires when half of a queue's x-expires has passed, if only a
// consumer can renew the queue. The first turn is overdue at once, because the source does not
// report the queue's last use.
func (q *rabbitQueue) overdue() <-chan time.Time {
	if !q.isQuorum || q.visitEvery == 0 {
		return nil
	}
	return time.After(time.Until(q.visited.Add(2 * q.visitEvery)))
}

// rest waits until a queue may have messages. A stream's length lags too much for that.
func (q *rabbitQueue) rest(ctx context.Context, wasIdle bool) error {
	if q.isStream && wasIdle {
		return tick.Sleep(ctx, turnTime)
	} else if q.isStream {
		return nil
	}
	var visit <-chan time.Time
	if q.visitEvery > 0 {
		visit = time.After(q.visitEvery)
	}
	q.isResting.Store(true)
	defer q.isResting.Store(false)
	select {
	case <-q.woken:
	case <-visit:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// needsVisit reports whether a queue with x-expires needs a consumer to stay at the source.
func (q *rabbitQueue) needsVisit() bool {
	return q.visitEvery > 0 && time.Since(q.visited) >= q.visitEvery
}

// watch wakes the waiting queues that have messages, until ctx ends. It also wakes a queue that the
// source does not report, so that its turn gets the error. It polls the queues with x-expires even
// if they are not waiting.
func (r *RabbitMQ) watch(ctx context.Context, followed *atomic.Pointer[[]*rabbitQueue]) {
	conns := map[string]*amqpChannel{}
	forget := func(vhost string) {
		conns[vhost].Drop()
		delete(conns, vhost)
	}
	for tick.Sleep(ctx, idleTime) == nil {
		queues := *followed.Load()
		for i, q := range queues {
			if isResting := q.isResting.Load(); (isResting || q.visitEvery > 0) && ctx.Err() == nil {
				isEmpty, err := r.isEmpty(ctx, conns, q)
				if err != nil && conns[q.vhost] != nil {
					forget(q.vhost)
				}
				if isResting && !isEmpty {
					q.wake()
				}
			}
			isLast := i+1 == len(queues) || queues[i+1].vhost != q.vhost
			if c := conns[q.vhost]; c != nil && isLast && len(conns) > watchedMax {
				_ = c.close() // the channel holds no messages
				forget(q.vhost)
			}
		}
	}
	for vhost, c := range conns {
		_ = c.close()
		forget(vhost)
	}
}

func (r *RabbitMQ) isEmpty(ctx context.Context, conns map[string]*amqpChannel, q *rabbitQueue) (bool, error) {
	if conns[q.vhost] == nil {
		c, err := r.dial(ctx, q.vhost)
		if err != nil {
			return false, err
		}
		conns[q.vhost] = c
	}
	length, err := answerOf[*wire.QueueDeclareOk](conns[q.vhost], askLength(q.name))
	return err == nil && length.MessageCount == 0, err
}

func (q *rabbitQueue) wake() {
	select {
	case q.woken <- struct{}{}:
	default:
	}
}
