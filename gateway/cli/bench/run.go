package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/cputime"
	"github.com/polylog-broker/polylog/logstore"
)

// Logf reports the progress of a run.
type Logf func(format string, args ...any)

// round is one run of a load on one broker, starting and ending with empty queues. Its counters are
// safe for concurrent use.
type round struct {
	load  Load
	id    uint64
	begun time.Time // when the first message could be sent

	ledgers []ledger // indexed by producer

	published, confirmed, refused                                 atomic.Int64 // updated by the producers
	delivered, acknowledged, duplicates, redelivered, unexplained atomic.Int64 // updated by the consumers
	moved                                                         atomic.Int64 // time of the last progress, according to now

	halted   chan struct{} // closed when nothing more may be sent
	haltOnce sync.Once

	mu              sync.Mutex
	confirm, arrive Histogram // the measurements of the clients that have ended
}

func newRound(l Load) *round {
	r := &round{load: l, id: rand.Uint64(), ledgers: make([]ledger, l.Producers), halted: make(chan struct{})}
	for i := range r.ledgers {
		r.ledgers[i].arrived = make([]numbers, l.copies())
	}
	r.begun = time.Now()
	return r
}

// now is the time since the round began.
func (r *round) now() time.Duration { return time.Since(r.begun) }

// over reports whether nothing more may be sent. A message with a scheduled time is sent even when
// it is late, because skipping it would hide the worst latencies.
func (r *round) over() bool {
	select {
	case <-r.halted:
		return true
	default:
	}
	end := r.load.Time
	if end > 0 && r.load.Rate > 0 {
		end += r.load.Patience
	}
	return end > 0 && r.now() >= end
}

func (r *round) halt() { r.haltOnce.Do(func() { close(r.halted) }) }

// sent records that a producer has sent all its messages below the number.
func (r *round) sent(producer int, below uint64) {
	before := r.ledgers[producer].sent.Swap(below)
	r.published.Add(int64(below - before))
}

// settled records the broker's answer to n messages, at the time now.
func (r *round) settled(counter *atomic.Int64, n int, now time.Duration) {
	counter.Add(int64(n))
	r.moved.Store(int64(now))
}

// arrived is like arrivedIn, for a load without an exchange, where the queue does not matter.
func (r *round) arrived(body []byte, again bool, now time.Duration, h *Histogram) (s stamp, fresh bool) {
	return r.arrivedIn(0, body, again, now, h)
}

// arrivedIn records a message that a consumer received from a queue at the time now, and its
// latency. fresh is true for the first delivery of a message that belongs in this round and queue.
func (r *round) arrivedIn(queue int, body []byte, again bool, now time.Duration, h *Histogram) (s stamp, fresh bool) {
	s, ok := stampOf(body)
	which, routed := r.load.copyIn(queue, s)
	if !ok || !routed || s.round != r.id || int(s.producer) >= len(r.ledgers) || s.number >= numbersMax {
		r.unexplained.Add(1)
		return s, false
	}
	if again {
		r.redelivered.Add(1)
	}
	if !r.ledgers[s.producer].arrived[which].add(s.number) {
		r.duplicates.Add(1)
		return s, false
	}
	h.Add(now - s.at)
	return s, true
}

// received notes that a consumer has received n messages at the time now.
func (r *round) received(n int, now time.Duration) {
	r.delivered.Add(int64(n))
	r.moved.Store(int64(now))
}

// measured merges a client's measurements into the round when the client ends.
func (r *round) measured(into, h *Histogram) {
	r.mu.Lock()
	defer r.mu.Unlock()
	into.Merge(h)
}

// distinct is how many different messages have arrived. All copies of a message count as one.
func (r *round) distinct() int64 {
	return (r.delivered.Load() - r.duplicates.Load() - r.unexplained.Load()) / int64(r.load.copies())
}

// missing counts the copies of confirmed messages that have not arrived.
func (r *round) missing() (n int64) {
	for i := range r.ledgers {
		a := &r.ledgers[i]
		for which := range a.arrived {
			n += a.confirmed.without(&a.arrived[which])
		}
	}
	return n
}

// Run runs one round of the load on the broker, and returns the measurements. It reports progress
// to logf once a second.
func Run(ctx context.Context, b Broker, l Load, logf Logf) (*Result, error) {
	l, err := l.withDefaults()
	if err != nil {
		return nil, err
	}
	r := newRound(l)
	defer r.halt()
	if err := b.setup(ctx, r); err != nil {
		return nil, fmt.Errorf("preparing %s: %w", b.Name(), err)
	}
	result, err := r.drive(ctx, b, logf)
	// Clean up even after an interrupt.
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.Patience)
	defer cancel()
	left, removeErr := b.remove(cleanup, r)
	if removeErr != nil {
		removeErr = fmt.Errorf("cleaning up %s: %w", b.Name(), removeErr)
	}
	if err = errors.Join(err, removeErr); err != nil {
		return nil, fmt.Errorf("benchmarking %s: %w", b.Name(), err)
	}
	result.Left = left
	return result, nil
}

type crew struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	clients []client
	running sync.WaitGroup
}

func (c *crew) add(cl client, err error) error {
	if err == nil {
		c.clients = append(c.clients, cl)
	}
	return err
}

// start runs a client in a goroutine. The first error of any client stops all clients.
func (c *crew) start(cl client, who string, done *sync.WaitGroup) {
	c.running.Add(1)
	done.Add(1)
	go func() {
		defer c.running.Done()
		defer done.Done()
		stop := context.AfterFunc(c.ctx, cl.close)
		defer stop()
		if err := cl.run(c.ctx); err != nil {
			c.cancel(fmt.Errorf("%s: %w", who, err))
		}
	}()
}

// dismiss stops the remaining clients, and returns the error that ended the round, if any.
func (c *crew) dismiss() error {
	err := context.Cause(c.ctx)
	c.cancel(nil)
	for _, cl := range c.clients {
		cl.close()
	}
	c.running.Wait()
	return err
}

// who returns a client's name by its index. The consumers come first.
func (r *round) who(i int) string {
	if i < r.load.Consumers {
		return fmt.Sprintf("consumer %d", i)
	}
	return fmt.Sprintf("producer %d", i-r.load.Consumers)
}

// crowdAtOnce is how many subscribers of a broadcast connect or disconnect concurrently, so that
// they share fsyncs.
const crowdAtOnce = 100

// forEach calls f for each number below n, and stops at the first error. The calls are concurrent
// only for the subscribers of a broadcast.
func forEach(n int, isCrowd bool, f func(int) error) error {
	if isCrowd {
		return logstore.TryInParallel(nil, crowdAtOnce, n, f)
	}
	for i := range n {
		if err := f(i); err != nil {
			return err
		}
	}
	return nil
}

func (r *round) drive(ctx context.Context, b Broker, logf Logf) (result *Result, err error) {
	c := &crew{}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	defer func() {
		r.halt()
		if cause := c.dismiss(); cause != nil {
			err = cause // the original cause is more useful than the errors that followed from it
		}
		if err == nil {
			result.ConfirmLatency, result.DeliverLatency = r.confirm.Latency(), r.arrive.Latency()
			result.confirm, result.deliver = &r.confirm, &r.arrive
		}
	}()
	// A STOMP subscriber creates and deletes a queue, which can take far longer than the round.
	_, isSTOMP := b.(*stomp)
	isCrowd, consumers := isSTOMP && r.load.Broadcast, make([]client, r.load.Consumers)
	err = forEach(len(consumers), isCrowd, func(i int) error {
		cl, err := b.consumer(c.ctx, r, i)
		if err != nil {
			return fmt.Errorf("%s: %w", r.who(i), err)
		}
		consumers[i] = cl
		return nil
	})
	c.clients = slices.DeleteFunc(consumers, func(cl client) bool { return cl == nil })
	if err != nil {
		return nil, err
	}
	for i := range r.load.Producers {
		if err := c.add(b.producer(c.ctx, r, i)); err != nil {
			return nil, fmt.Errorf("%s: %w", r.who(r.load.Consumers+i), err)
		}
	}
	for i, cl := range c.clients {
		if err := cl.ready(c.ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", r.who(i), err)
		}
	}
	server := watchServer(b.Addresses()...)
	serverCPU, driverCPU, written := server.processorTime(), cputime.Used(), server.written()
	r.begun = time.Now() // set after the slow setup, because messages are scheduled from this time
	var producing, consuming sync.WaitGroup
	for i, cl := range c.clients {
		if i < r.load.Consumers {
			c.start(cl, r.who(i), &consuming)
		} else {
			c.start(cl, r.who(i), &producing)
		}
	}
	reported := make(chan struct{})
	progress, endProgress := context.WithCancel(c.ctx)
	go func() {
		defer close(reported)
		r.tell(progress, logf)
	}()
	defer func() {
		endProgress()
		<-reported
	}()
	producing.Wait()
	sending := time.Duration(r.moved.Load())
	if err := r.awaitArrival(c.ctx); err != nil {
		return nil, err
	}
	complete := r.load.Consumers == 0 || r.distinct() >= r.confirmed.Load()
	finish := func() error {
		return forEach(r.load.Consumers, isCrowd, func(i int) error { return c.clients[i].finish(c.ctx) })
	}
	if isCrowd { // these subscribers acknowledge nothing, so their disconnect is not part of the load
		defer func() { err = cmp.Or(err, finish()) }()
	} else if err := finish(); err != nil {
		return nil, fmt.Errorf("ending a consumer: %w", err)
	}
	elapsed := r.now()
	if !complete || r.load.Consumers == 0 {
		elapsed = time.Duration(r.moved.Load()) // exclude the time spent waiting for missing messages
	}
	return &Result{
		Broker: b.Name(), Seconds: elapsed.Seconds(), SendingSeconds: sending.Seconds(),
		Published: r.published.Load(), Confirmed: r.confirmed.Load(), Refused: r.refused.Load(),
		Delivered: r.delivered.Load(), Acknowledged: r.acknowledged.Load(),
		Duplicates: r.duplicates.Load(), Redelivered: r.redelivered.Load(), Unexplained: r.unexplained.Load(),
		Missing: r.missingIfConsumed(), Consumers: r.load.Consumers, Producers: r.load.Producers,
		ServerCPUSeconds: server.spentSince(serverCPU), DriverCPUSeconds: (cputime.Used() - driverCPU).Seconds(),
		ServerMemory: server.memory(), ServerWritten: max(server.written()-written, 0), Copies: r.load.copies(),
	}, nil
}

func (r *round) missingIfConsumed() int64 {
	if r.load.Consumers == 0 {
		return 0
	}
	return r.missing()
}

// awaitArrival waits until every confirmed message has arrived, or until there was no progress for
// Load.Patience.
func (r *round) awaitArrival(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil || r.load.Consumers == 0 {
		return err
	}
	// Polling is enough, because the result uses the messages' arrival times and not the time of the
	// poll. The interval is short compared with a round.
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for r.distinct() < r.confirmed.Load() || r.missing() > 0 {
		if r.now()-time.Duration(r.moved.Load()) > r.load.Patience {
			return nil
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// tell logs the throughput once a second.
func (r *round) tell(ctx context.Context, logf Logf) {
	step := time.NewTicker(time.Second)
	defer step.Stop()
	var before [4]int64
	last := r.now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-step.C:
		}
		counts := [4]int64{r.published.Load(), r.confirmed.Load(), r.delivered.Load(), r.acknowledged.Load()}
		now := r.now()
		var rates [4]float64
		for i := range counts {
			rates[i] = float64(counts[i]-before[i]) / (now - last).Seconds()
		}
		line := fmt.Sprintf("  %3.0f s: published %s, confirmed %s", now.Seconds(), perSecond(rates[0]), perSecond(rates[1]))
		if r.load.Consumers > 0 {
			line += fmt.Sprintf(", delivered %s", perSecond(rates[2]))
			if counts[3] > 0 {
				line += fmt.Sprintf(", acknowledged %s", perSecond(rates[3]))
			}
			line += fmt.Sprintf(", on the way %d", max(counts[0]-r.distinct(), 0))
		}
		logf("%s", line)
		before, last = counts, now
	}
}
