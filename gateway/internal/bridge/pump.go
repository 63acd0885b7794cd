package bridge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

const (
	// prefetchMax is the most that a quorum queue gives to a consumer. fixedPrefetch is for a pump
	// that cannot change it.
	prefetchMax, fixedPrefetch = 2000, 100
	// windowBytes is about how much a pump holds, and batchBytes how much it stores at once.
	windowBytes, batchBytes = 4 << 20, 2 << 20
	// refusedTime is how long a pump holds several messages that the other side refuses. It then gives
	// them back, and goes on one by one for carefulTime.
	refusedTime, carefulTime = 2 * time.Second, 10 * time.Second
	// quietTime is how long a quorum queue must be silent before no message counts as on its way.
	quietTime = 100 * time.Millisecond

	consumerTag = "polylog-import"
)

// delivery is a message that a pump holds.
type delivery struct {
	importapi.Message
	tag         uint64
	isRewritten bool // its reply-to is that of the other side
	isStored    bool
}

// target stores the messages of one queue on the other side.
type target interface {
	// store sets isStored of each message that the other side has confirmed. It returns an error
	// unless it has stored some. isOpen says that the others may be stored or not.
	store(ctx context.Context, messages []*delivery) (isOpen bool, err error)
	// room returns how many messages the queue takes, as far as that is known. ask makes sure.
	room(ctx context.Context, ask bool) (int, error)
	close()
}

// pump carries the messages of one queue to the other side. It has one goroutine.
type pump struct {
	s *session
	q *queue
	traits
	from    where
	to      target
	began   time.Time
	ctx     context.Context
	stop    context.CancelFunc // lets it store what it holds, and end
	carried time.Time          // when it last took a message; vhost.mu guards it

	in      *remote.Channel
	stored  []uint64  // the tags that are yet to be acknowledged
	size    int       // of the largest recent message; 0 before the first
	isFresh bool      // nobody has had the last message before
	refused time.Time // when the other side last refused a message
}

// startPump is called with vhost.mu held.
func (s *session) startPump(q *queue) {
	p := &pump{s: s, q: q, traits: q.traits, from: q.flow.from, began: time.Now(), refused: q.refused}
	p.ctx, p.stop = context.WithCancel(s.ctx)
	if p.from == here {
		p.to = &sourceQueue{s: s, q: q}
	} else {
		p.to = &nodeQueue{node: s.sides[here], q: q}
	}
	q.pump, s.pumping = p, s.pumping+1
	s.pumps.Go(func() {
		err := p.run()
		p.to.close()
		p.stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		q.pump, q.refused, s.pumping = nil, p.refused, s.pumping-1
		if errors.As(err, new(fatal)) { // another try would only count towards the delivery limit
			q.retryAt = time.Now().Add(24 * time.Hour)
		} else if err != nil {
			q.retryAt = time.Now().Add(failedPause)
		}
	})
}

// isIdle is called with vhost.mu held.
func (p *pump) isIdle() bool {
	return time.Since(p.began) > lingerTime && time.Since(p.carried) > lingerTime
}

// keepsConsumer reports whether the end of a consumer would make another one active, or might
// delete the queue.
func (p *pump) keepsConsumer() bool { return p.isSingleActive || p.isAutoDelete }

func (p *pump) run() error {
	for isFirst := true; p.ctx.Err() == nil; isFirst = false {
		err := p.awaitRoom(isFirst)
		if err == nil && p.ctx.Err() == nil {
			err = p.consume()
		}
		if err != nil {
			if p.ctx.Err() == nil && !errors.Is(err, remote.ErrCancelled) && !isGone(err) {
				p.s.noteTrouble(p.q, err)
			}
			return err
		}
	}
	return nil
}

// awaitRoom returns nil when the pump is stopped.
func (p *pump) awaitRoom(ask bool) error {
	for waited := false; ; ask, waited = true, true {
		room, err := p.to.room(p.ctx, ask)
		switch {
		case p.ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case room > 0 && (waited || ask && time.Since(p.refused) > carefulTime):
			p.s.noteTrouble(p.q, nil)
			return nil
		case room > 0:
			return nil
		}
		p.s.noteTrouble(p.q, errFull)
		_ = pause(p.ctx, lookEvery) // the next round notices the end
	}
}

var errFull = errors.New("the queue is at its length limit here, or the disk is full")

// window returns how many messages may be held. RabbitMQ counts each return to a quorum queue, so a
// pump holds several only if each survives a crash (docs/design/imports.md#quorum-queues).
func (p *pump) window() int {
	room, _ := p.to.room(p.ctx, false) // it does not ask
	switch {
	case p.dropsReturned:
		return min(room, 1)
	case p.keepsConsumer():
		return fixedPrefetch
	case p.size == 0, p.isQuorum && !p.isFresh && p.from == there, time.Since(p.refused) < carefulTime:
		return min(room, 1)
	}
	return min(max(windowBytes/p.size, 1), prefetchMax, room)
}

// needsOtherWindow allows some slack, because a new prefetch needs a new consumer.
func (p *pump) needsOtherWindow(prefetch int) bool {
	window := p.window()
	return !p.keepsConsumer() && (window >= 4*prefetch || 4*window <= prefetch || window == 1 && prefetch > 1)
}

// consume runs one consumer on a channel of its own, so an acknowledgement of many messages covers
// only those that it has seen. It holds nothing afterwards.
func (p *pump) consume() (err error) {
	if p.in, err = p.s.locks[p.from].Sibling(); err != nil {
		return err
	}
	defer p.noteOwn(false, false)
	defer p.in.Drop()
	prefetch := max(p.window(), 1)
	if _, err := remote.Call[*wire.BasicQosOk](p.in, &wire.BasicQos{PrefetchCount: uint16(prefetch)}); err != nil {
		return err
	}
	p.stored = p.stored[:0]
	p.noteOwn(false, true)
	if err := p.in.Send(&wire.BasicConsume{Queue: []byte(p.q.name), ConsumerTag: []byte(consumerTag)}); err != nil {
		return err
	}
	if err = p.carryAll(prefetch); err != nil {
		p.giveBack()
		return err
	}
	return p.in.Close()
}

// carryAll carries messages until the consumer is cancelled. It stops acknowledging before it
// cancels, because RabbitMQ would return a message that is on its way to a quorum queue.
func (p *pump) carryAll(prefetch int) error {
	var stopping time.Time
	for hasCancelled := false; ; {
		batch, isOver, err := p.gather(max(prefetch/2, 1), !stopping.IsZero())
		if err != nil && !errors.As(err, new(fatal)) {
			return err // what was gathered cannot be acknowledged, so it is delivered again
		}
		if err := errors.Join(p.carry(batch, prefetch), err); err != nil {
			return err
		}
		if stopping.IsZero() && (p.ctx.Err() != nil || p.needsOtherWindow(prefetch)) {
			stopping = time.Now()
		}
		switch {
		case isOver:
			return p.acknowledge(true)
		case stopping.IsZero():
			if err = p.acknowledge(true); err == nil && p.keepsConsumer() {
				err = p.awaitRoom(false)
			}
		case hasCancelled:
		case !p.isQuorum || len(p.stored) >= prefetch || time.Since(stopping) > time.Second || len(batch) == 0 && time.Since(stopping) >= quietTime:
			hasCancelled = true
			p.noteOwn(true, true)
			err = p.in.Send(&wire.BasicCancel{ConsumerTag: []byte(consumerTag)})
		}
		if err != nil {
			return err
		}
	}
}

// gather waits for a message, and takes those that have come with it. It returns without any when
// the pump is stopped, or is stopping and has had none for quietTime.
func (p *pump) gather(most int, isStopping bool) (batch []*delivery, isOver bool, err error) {
	p.in.Release()
	stopped, quiet := p.ctx.Done(), (<-chan time.Time)(nil)
	if isStopping {
		stopped, quiet = nil, time.After(quietTime)
	}
	for bytes, largest := 0, 0; len(batch) < most && bytes < batchBytes; {
		e, err := p.in.Poll()
		if err != nil {
			return nil, false, err
		}
		switch m := e.Method.(type) {
		case *wire.BasicDeliver:
			if e.Size > record.MaxBatchSize {
				return batch, false, fatalf("a message has %d bytes, and the log takes at most %d", e.Size, record.MaxBatchSize)
			}
			size := len(e.Properties) + len(e.Body) + 256
			bytes, largest = bytes+size, max(largest, size)
			p.size, p.isFresh = max(largest, p.size-p.size/64), !m.Redelivered
			batch = append(batch, &delivery{tag: m.DeliveryTag, Message: importapi.Message{
				Exchange: m.Exchange, RoutingKey: m.RoutingKey, Properties: e.Properties, Body: e.Body,
			}})
		case *wire.BasicConsumeOk:
			p.noteOwn(true, false)
		case *wire.BasicCancelOk:
			return batch, true, nil
		case nil:
			if len(batch) > 0 {
				return batch, false, nil
			}
			select {
			case <-p.in.Arrived():
			case <-stopped:
				return nil, false, nil
			case <-quiet:
				return nil, false, nil
			}
		}
	}
	return batch, false, nil
}

// noteOwn tells the counts whether the pump is a consumer, and whether that is about to change.
func (p *pump) noteOwn(consumes, isChanging bool) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	o := &p.q.own[p.from]
	if o.consumes, o.isChanging = consumes, isChanging; consumes {
		o.settle(time.Now())
	} else {
		o.settle(time.Now().Add(settleTime))
	}
}

// carry stores a batch on the other side. It holds a refused message and tries again, unless it
// holds many, whose memory the other queues need.
func (p *pump) carry(batch []*delivery, prefetch int) error {
	if len(batch) == 0 {
		return nil
	}
	p.s.mu.Lock()
	p.carried = time.Now()
	p.s.mu.Unlock()
	var since time.Time // since when nothing was stored
	for most, wait := len(batch), lookEvery/4; len(batch) > 0; {
		isOpen, err := false, p.rewriteReplies(batch)
		if err == nil {
			isOpen, err = p.to.store(p.s.grace, batch[:min(most, len(batch))])
		}
		before := len(batch)
		if batch = p.withoutStored(batch); len(batch) < before {
			since, wait = time.Time{}, lookEvery/4
		}
		if err == nil {
			p.s.noteTrouble(p.q, nil)
			continue
		}
		p.q.refusals.Add(1)
		if since.IsZero() {
			since = time.Now()
		}
		if !isOpen { // one by one, the rest keeps its order, and the refused message repeats no others
			most, p.refused = 1, time.Now()
		}
		if !isGone(err) && p.ctx.Err() == nil {
			p.s.noteTrouble(p.q, err)
		}
		holdsMany := prefetch > 1 && !p.keepsConsumer() && time.Since(since) > refusedTime
		if p.s.grace.Err() != nil || errors.As(err, new(fatal)) || !isOpen && (holdsMany || p.ctx.Err() != nil) {
			return err
		}
		if err := p.acknowledge(false); err != nil {
			return err
		}
		if isOpen {
			_ = pause(p.s.grace, wait) // the next round notices the end
		} else {
			_ = pause(p.ctx, wait)
		}
		wait = min(2*wait, refusedTime)
	}
	return nil
}

func (p *pump) withoutStored(batch []*delivery) (rest []*delivery) {
	for _, m := range batch {
		if m.isStored {
			p.stored = append(p.stored, m.tag)
		} else {
			rest = append(rest, m)
		}
	}
	p.q.crossed[p.from.other()].Add(int64(len(batch) - len(rest)))
	p.s.Crossed.Add(int64(len(batch) - len(rest)))
	return rest
}

// acknowledge settles the stored messages. isAll says that the pump holds no others before them.
func (p *pump) acknowledge(isAll bool) error {
	var acks []wire.Method
	var last uint64
	for _, tag := range p.stored {
		last = max(last, tag)
		if !isAll {
			acks = append(acks, &wire.BasicAck{DeliveryTag: tag})
		}
	}
	p.stored = p.stored[:0]
	if last == 0 {
		return nil
	}
	if isAll {
		acks = append(acks, &wire.BasicAck{DeliveryTag: last, Multiple: true})
	}
	return p.in.Send(acks...)
}

// giveBack returns the messages that were not stored. Polylog does not count that as a failure, as
// it would the end of the channel. A broker that does not answer returns them by itself.
func (p *pump) giveBack() {
	p.noteOwn(true, true)
	_, _ = remote.Call[*wire.BasicCancelOk](p.in, &wire.BasicCancel{ConsumerTag: []byte(consumerTag)})
	_ = p.acknowledge(false)
	_ = p.in.Send(&wire.BasicNack{Multiple: true, Requeue: true})
	_ = p.in.Close()
}

// noteTrouble keeps why a queue's messages wait, or with nil that they cross again.
func (s *session) noteTrouble(q *queue, err error) {
	s.mu.Lock()
	q.trouble = ""
	warns := err != nil && time.Since(q.warned) > warnEvery
	if err != nil {
		q.trouble = fmt.Sprintf("%.500s", err)
	}
	if warns {
		q.warned = time.Now()
	}
	s.mu.Unlock()
	if warns {
		s.Warn(fmt.Sprintf("the messages of %s wait: %v", importapi.Object("queue", q.name, s.name), err))
	}
}
