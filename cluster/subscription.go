package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/internal/tick"
)

// subscription is a JetStream consumer of the replicated log. It reads the local replica if that is
// healthy, and otherwise another server's.
type subscription struct {
	r      *replicatedLog
	name   string
	server string // the server that it reads from, or "" if unknown
	it     jetstream.MessagesContext
	// silence is the delivery timeout, and stay is the minimum time before switching back to the
	// local replica. Both are longer in a slow cluster, where resubscribing is expensive.
	silence, stay time.Duration
	busy          atomic.Bool // this node is applying a message
}

const (
	// pinTries limits the attempts to create a consumer on the preferred server. JetStream chooses
	// the server at random.
	pinTries  = 12
	pullBytes = 4 << 20
	// pullSilence is how long a subscription may deliver nothing while the stream has more entries.
	pullSilence = 2 * time.Second
	// firstProbe is how long awaitRoute waits for a response: a few round trips in one site.
	firstProbe = 5 * time.Millisecond
	// consumerIdleTimeout is the idle time after which the server deletes a consumer.
	consumerIdleTimeout = 30 * time.Second
	// avoidFor is how long a replica is avoided after it stops delivering.
	avoidFor = 20 * time.Second
)

var (
	errSilent  = errors.New("the replicated log has more entries but stopped delivering them; subscribing again")
	errDropped = errors.New("entries of the replicated log were lost in transit to this node; subscribing again")
	errOwnCopy = errors.New("this node's replica is up to date again")
)

// avoidance names a server whose replica has stopped delivering.
type avoidance struct {
	server string
	until  time.Time
}

func (a avoidance) covers(server string) bool {
	return a.server == server && time.Now().Before(a.until)
}

// read calls f for every message from r.from on, until f or a subscription fails or ctx ends.
func (r *replicatedLog) read(ctx context.Context, f func(sequence uint64, data []byte) error) error {
	for {
		c, err := r.awaitSubscription(ctx)
		if err != nil {
			return err
		}
		err = c.each(ctx, f)
		c.end()
		if errors.Is(err, errSilent) {
			r.avoid = avoidance{c.server, time.Now().Add(avoidFor)}
		}
		if !errors.Is(err, errOwnCopy) {
			return err
		}
	}
}

// awaitSubscription subscribes at r.from. It retries during elections, which are normal on restart
// and should not be logged as failures.
func (r *replicatedLog) awaitSubscription(ctx context.Context) (c *subscription, err error) {
	err = retry(ctx, r.o, "subscribing to the replicated log", func(ctx context.Context) error {
		if c, err = r.subscribe(ctx, r.from); err != nil && !unanswered(err) {
			return &permanentError{err}
		}
		return err
	})
	return c, err
}

// subscribe starts reading the stream at a sequence.
func (r *replicatedLog) subscribe(ctx context.Context, from uint64) (*subscription, error) {
	consumer, err := r.placeConsumer(ctx, from)
	if err != nil {
		return nil, fmt.Errorf("following the replicated log from entry %d: %w", from, err)
	}
	c := &subscription{r: r, name: consumer.CachedInfo().Name, server: serverOf(consumer)}
	c.silence, c.stay = r.pace.times(2, pullSilence, 4*pullSilence), r.pace.times(10, pullSilence, avoidFor)
	if c.server != r.b.name {
		c.awaitRoute(ctx)
	}
	if err = r.checkExternalStream(ctx); err == nil {
		c.it, err = consumer.Messages(jetstream.PullMaxBytes(pullBytes), jetstream.PullHeartbeat(c.silence/2), jetstream.PullExpiry(30*time.Second))
	}
	if err != nil {
		r.removeConsumer(c.name)
		return nil, fmt.Errorf("following the replicated log from entry %d: %w", from, err)
	}
	return c, nil
}

// awaitRoute waits until pulls reach a new consumer on another server. The creation response uses
// the system account's route, so it can arrive before the consumer's subscription has propagated. A
// pull that is sent in between is lost, and the node would apply nothing for pullSilence.
//
// The probe is a malformed pull, which the consumer refuses without delivering an entry. If no
// probe is answered in time, the subscription begins anyway, because the link may only be slow.
func (c *subscription) awaitRoute(ctx context.Context) {
	subject := fmt.Sprintf(server.JSApiRequestNextT, c.r.o.streamName(), c.name)
	for wait := firstProbe; wait < beatEvery; wait *= 2 {
		probe, cancel := context.WithTimeout(ctx, wait)
		if _, err := c.r.b.nc.RequestWithContext(probe, subject, []byte("{")); err == nil {
			cancel()
			return
		}
		<-probe.Done() // NATS may immediately report that there is no subscriber
		cancel()
	}
}

// checkExternalStream verifies that the stream was not replaced. One check per consumer is enough,
// because deleting a stream ends its consumers. Embedded servers skip this round trip, because they
// cannot recreate the stream without every seed.
func (r *replicatedLog) checkExternalStream(ctx context.Context) error {
	if len(r.o.External) == 0 {
		return nil
	}
	info, err := r.s.info(ctx)
	if err != nil {
		return err
	}
	return r.s.checkIdentity(info)
}

// placeConsumer creates consumers until one lands on a preferred server. It keeps the previous
// consumer as a fallback, because the preferred server may be unresponsive. In a slow cluster it
// accepts any server, because no entries are applied during the search.
func (r *replicatedLog) placeConsumer(ctx context.Context, from uint64) (jetstream.Consumer, error) {
	every, limit := r.pace.waits(r.missesMember())
	kept, err := r.consumer(ctx, from, every, limit, syncsPerConsumer)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			r.pace.timeouts++
		}
		return nil, err
	}
	every, _ = r.pace.waits(r.missesMember())
	end := time.Now().Add(pullSilence - r.o.disks.times(syncsPerConsumer))
	for try := 1; try < pinTries && time.Now().Before(end) && !r.prefers(serverOf(kept)); try++ {
		next, err := r.consumer(ctx, from, every, every, 0)
		if err != nil {
			break
		}
		r.removeConsumer(kept.CachedInfo().Name)
		kept = next
	}
	return kept, nil
}

func (r *replicatedLog) hasMember(is func(peerState) bool) bool {
	return r.situation != nil && slices.ContainsFunc(r.situation(time.Now()).peers, is)
}

// missesMember reports whether a live member is not heard directly.
func (r *replicatedLog) missesMember() bool {
	return r.hasMember(func(p peerState) bool { return p.Live && !p.isNeighbour() })
}

// hasEnded reports whether server belongs to another node that appears to have exited.
func (r *replicatedLog) hasEnded(server string) bool {
	return server != r.b.name && r.hasMember(func(p peerState) bool { return p.Server == server && p.hasEnded() })
}

func serverOf(c jetstream.Consumer) string {
	if placed := c.CachedInfo().Cluster; placed != nil {
		return placed.Leader
	}
	return ""
}

// prefers reports whether the given server is a preferred one to read from.
func (r *replicatedLog) prefers(server string) bool {
	if r.bypass.isOn() {
		return server != r.b.name && !r.avoid.covers(server)
	}
	if r.hasCopy() && !r.avoid.covers(r.b.name) {
		return server == r.b.name
	}
	return server == "" || !r.avoid.covers(server)
}

// hasCopy reports whether the embedded server has a replica of the stream.
func (r *replicatedLog) hasCopy() bool {
	return r.b.srv != nil && r.b.srv.JetStreamIsStreamAssigned(server.DEFAULT_GLOBAL_ACCOUNT, r.o.streamName())
}

// hasCurrentCopy reports whether the embedded server has an up-to-date replica.
func (r *replicatedLog) hasCurrentCopy() bool {
	return r.hasCopy() && r.b.srv.JetStreamIsCurrent() &&
		r.b.srv.JetStreamIsStreamCurrent(server.DEFAULT_GLOBAL_ACCOUNT, r.o.streamName())
}

// consumer creates a consumer with hedged requests, and deletes any duplicates.
func (r *replicatedLog) consumer(ctx context.Context, from uint64, every, limit, syncs time.Duration) (jetstream.Consumer, error) {
	js := r.s.js
	create := func(ctx context.Context) (jetstream.Consumer, error) {
		name := randomText(10)
		c, err := js.CreateConsumer(ctx, r.o.streamName(), jetstream.ConsumerConfig{
			Name: name, DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from,
			AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true, Replicas: 1, InactiveThreshold: consumerIdleTimeout,
		})
		if err != nil && ctx.Err() != nil {
			r.removeConsumer(name)
		}
		return c, err
	}
	discard := func(c jetstream.Consumer) { r.removeConsumer(c.CachedInfo().Name) }
	c, took, err := hedgedRequest[jetstream.Consumer]{
		every: every, limit: limit, disks: r.o.disks, syncs: syncs, request: create, discard: discard,
	}.do(ctx)
	if err == nil {
		r.pace.note(took)
	}
	return c, err
}

func (c *subscription) end() {
	c.it.Stop()
	c.r.removeConsumer(c.name)
}

// each calls f for every message until f fails, the node should switch replicas, or ctx ends.
func (c *subscription) each(ctx context.Context, f func(sequence uint64, data []byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	avoid := c.r.avoid
	go func() {
		cancel(c.watch(ctx, avoid))
		c.it.Stop()
	}()
	var delivered uint64
	for missed := time.Duration(0); ; {
		m, err := c.it.Next()
		if errors.Is(err, jetstream.ErrNoHeartbeat) && c.toleratesMiss(missed) {
			missed += c.silence
			continue
		}
		if err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return fmt.Errorf("following the replicated log: %w", err)
		}
		meta, err := m.Metadata()
		if err != nil {
			return fmt.Errorf("following the replicated log: %w", err)
		}
		// NATS does not redeliver messages lost on a broken connection. Such a gap does not mean
		// that the replica is damaged.
		if delivered++; meta.Sequence.Consumer != delivered {
			return errDropped
		}
		missed = 0
		c.busy.Store(true)
		if err := f(meta.Sequence.Stream, m.Data()); err != nil {
			return err
		}
		c.busy.Store(false)
	}
}

// toleratesMiss reports whether to tolerate another missed consumer heartbeat, given how long they
// have been missing. The embedded server gets one free miss, because it is paused or starved
// whenever this process is.
func (c *subscription) toleratesMiss(missed time.Duration) bool {
	return missed == 0 && c.server == c.r.b.name || missed < c.r.o.disks.times(syncsPerWrite)
}

// watch returns when the node should switch replicas, or ctx ends. A node switches back to its
// local replica so that another server's failure cannot stall it. Timeouts are counted in ticks, so
// that a pause of this process is not blamed on the replica.
func (c *subscription) watch(ctx context.Context, avoid avoidance) error {
	r := c.r
	began := time.Now()
	last, silent := r.last.Load(), time.Duration(0)
	// A sequence known to exist, and the time spent waiting for it.
	goal, late := r.known.Load(), time.Duration(0)
	var slowerDisk bypassWatch
	t := tick.New(beatEvery)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
			t.Next()
		}
		silent += beatEvery
		if at := r.last.Load(); at != last || at >= r.known.Load() || c.busy.Load() {
			last, silent = at, 0
		}
		late += beatEvery
		// Detect a local replica that keeps delivering but lags because of a slow disk. Even if all
		// disks are slow, it cannot recover from a stall while the load lasts.
		if last >= goal || c.busy.Load() || c.server != r.b.name || r.o.disks.of(r.o.Node) == 0 {
			goal, late = r.known.Load(), 0
		}
		lateLimit := 2 * c.silence
		if !r.o.disks.isOnly(r.o.Node) { // with several slow disks, every follower lags
			lateLimit += r.o.disks.times(syncsPerWrite)
		}
		limit := c.silence + r.o.disks.times(syncsPerWrite)
		if silent >= limit && c.server == r.b.name && r.missesMember() {
			limit += pullSilence // the leader may be behind a broken link, and about to step down
		}
		switch {
		case late >= lateLimit, silent >= limit, r.hasEnded(c.server):
			return errSilent
		case slowerDisk.tick(c):
			return errSlowerDisk
		case r.bypass.isOn():
		case r.o.disks.times(1) > 0: // resubscribing takes too long on slow disks
		case c.server != r.b.name && time.Since(began) >= c.stay && !avoid.covers(r.b.name) && r.hasCurrentCopy():
			return errOwnCopy
		}
	}
}
