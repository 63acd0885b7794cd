// Package sidebyside keeps the vhosts of a source broker and Polylog in sync during a migration, so
// that each client can use either broker (docs/internals/side-by-side.md). It is a client of both.
//
// Invariants:
//
//  1. A message is routed once, on the broker where it was published. It is then forwarded from
//     queue to queue.
//  2. A message is acknowledged only after the other broker has confirmed it.
//  3. Each queue is forwarded in at most one direction at a time.
//  4. A queue is never deleted while it has consumers, or if it is non-temporary and has messages.
//
// Start with session.go, whose loop polls both brokers, mirrors the topology (mirror.go), and
// chooses each queue's direction (steer.go). Package pump forwards one queue's messages, and
// carrier.go connects a pump to the session.
package sidebyside

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
)

type Options struct {
	Here, There Broker
	// Source is the source broker's address without credentials, and Cluster is its name.
	Source, Cluster string
	// MQTT lists the known addresses of the source's MQTT listeners, as HOST:PORT.
	MQTT []string
	// Identify returns an ID that changes when the source broker is replaced or reset.
	Identify func(context.Context) (string, error)
	// HidesVoids means that the source's API shows null binding arguments as "undefined".
	HidesVoids bool
	// IsTenant means that the user is not an administrator at the source.
	IsTenant bool
	// IsOwnAddress reports whether HOST:PORT belongs to one of this command's connections. It is set
	// if the source broker has statistics disabled, and so reports no connection names.
	IsOwnAddress func(string) bool
	Channels     int // maximum number of queues forwarded concurrently per vhost

	// IsChosen reports whether a queue is part of the migration. IsHere reports whether its consumers
	// are declared to be on Polylog, and IsThere whether they are declared to be on the source.
	IsChosen, IsHere, IsThere func(queue string) bool

	Say, Warn func(line string) // must be safe for concurrent use
	Crossed   *atomic.Int64     // counts forwarded messages
}

// Broker describes how to connect to one of the two brokers.
type Broker struct {
	// Call sends a request to the management API. Errors for HTTP responses have an HTTPStatus method.
	Call   func(ctx context.Context, method, path string, body []byte) ([]byte, error)
	Dialer amqpclient.Dialer
	// Cluster is nil unless the broker is a RabbitMQ.
	Cluster *rabbitnodes.Cluster
	// NewHolder is nil if the broker does not support a Holder.
	NewHolder func(vhost string) Holder
}

// Holder keeps auto-delete queues alive with consumers that receive no messages. It is not safe for
// concurrent use.
type Holder interface {
	Hold(ctx context.Context, queue string) error
	// Holds returns false once the broker has cancelled the consumer.
	Holds(queue string) bool
	Release(queue string)
	// ReleaseAll releases all queues and closes the connections.
	ReleaseAll()
}

// where identifies one of the two brokers.
type where int

const (
	here  where = iota // Polylog
	there              // the source broker
)

var bothSides = [...]where{here, there}

func (w where) other() where { return 1 - w }

func (w where) String() string { return [...]string{"here", "at the source"}[w] }

const (
	heartbeat = 10 * time.Second
	// heldBytes limits the deliveries buffered from each broker.
	heldBytes = 24 << 20
	// retryPause is the delay between attempts to join, and between a standby instance's polls.
	retryPause = time.Second
	// warnEvery is how often the warning about a persistent failure is repeated.
	warnEvery = time.Minute
)

// Bridge keeps two brokers in sync. It is safe for concurrent use.
type Bridge struct {
	Options
	// Impersonates is set if the user may publish with any user-id on the source broker.
	Impersonates atomic.Bool
	// handshakeName is the source's cluster name as links see it, or nil before the first connection.
	handshakeName     atomic.Pointer[string]
	quorumProxyQueues atomic.Int64 // see quorumDeclarationsMax
	// Consuming and declaring use separate connections to each broker, because the memory budget can
	// stall consuming and a resource alarm can block publishing.
	consuming, declaring [2]*amqpclient.Pool
	publishing           *amqpclient.Pool

	mu     sync.Mutex
	vhosts map[string]*vhost
}

// New returns a bridge that has joined no vhost yet.
func New(o Options) *Bridge {
	const unlimited = 1 << 30 // each session limits its own channels
	b := &Bridge{Options: o, vhosts: map[string]*vhost{}}
	b.recordClusterName()
	for _, w := range bothSides {
		d := b.broker(w).Dialer
		d.Heartbeat = heartbeat
		b.consuming[w], b.declaring[w] = amqpclient.NewPool(d, unlimited, heldBytes), amqpclient.NewPool(d, unlimited, heldBytes)
		if w == there {
			b.publishing = amqpclient.NewPool(d, unlimited, heldBytes)
		}
	}
	return b
}

func (b *Bridge) lacksStatistics() bool { return b.IsOwnAddress != nil }

func (b *Bridge) broker(w where) *Broker { return [...]*Broker{&b.Here, &b.There}[w] }

// state is a vhost's status in this instance of the command.
type state int

const (
	apart state = iota
	inReserve
	joined
)

// vhost holds the per-vhost state that persists across sessions.
type vhost struct {
	*Bridge
	name    string
	sides   [2]side
	holders [2]Holder // nil for a broker that does not support a Holder
	types   typeCache // for the source's bindings; owned by the polling goroutine

	mu        sync.Mutex
	state     state
	looked    time.Time         // when the last complete poll ended
	reported  time.Time         // when the node last accepted a report
	heard     time.Time         // when the node last reported its queue usage
	queues    map[string]*queue // the queues that both brokers share
	relays    map[string]*queue // by their names at the source; see relays.go
	temporary tally             // totals for all proxy queues; see proxyqueues.go
	conflicts map[string]string // by object, the conflicts found in the last poll
	hindered  map[string]string // by queue, a conflict that affects routing to it
	misbound  []string          // see inexactProxyQueues
	fedBy     map[string]string // by queue, a mismatched policy that can send messages to it
	isBehind  bool              // the last poll could not apply its changes
	compared  Comparison
	omitted   []importapi.Omission // the source's queues that are not joined
	departed  map[string]time.Time // see noteDeparture
	users     map[string]time.Time // when each user last had a client at the source
	certified map[string]time.Time // when each user last had a client with a certificate login at the source
	onlyHere  []string             // the streams and topics that miss the source's messages
	deserted  time.Time            // time of the last check for clients on the source, if it found none
	mine      *view                // the node's state at the last complete poll
	listedAt  time.Time            // when the last complete poll began
	nodes     rabbitnodes.Nodes    // the source's nodes at the last poll
	outages   map[string]string    // by queue, why it is unavailable at the source
	postponed map[string]bool      // the queues for which a deletion waits for the source's nodes
}

func (b *Bridge) vhost(name string) *vhost {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.vhosts[name] == nil {
		v := &vhost{Bridge: b, name: name, queues: map[string]*queue{}, departed: map[string]time.Time{}, users: map[string]time.Time{}}
		v.certified = map[string]time.Time{}
		v.relays = map[string]*queue{}
		for _, w := range bothSides {
			v.sides[w] = side{b.broker(w), w, name}
			if newHolder := b.broker(w).NewHolder; newHolder != nil {
				v.holders[w] = newHolder(name)
			}
		}
		b.vhosts[name] = v
	}
	return b.vhosts[name]
}

func (b *Bridge) allVhosts() []*vhost {
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []*vhost
	for _, name := range slices.Sorted(maps.Keys(b.vhosts)) {
		all = append(all, b.vhosts[name])
	}
	return all
}

// fatal is an error that requires operator action. It stops the synchronization of a vhost.
type fatal = pump.Fatal

func fatalf(format string, args ...any) error { return fatal{Err: fmt.Errorf(format, args...)} }

// Run keeps a vhost in sync, or waits on standby, until ctx ends. It tolerates outages of either
// broker, and returns an error only if the brokers must not be joined.
func (b *Bridge) Run(ctx context.Context, name string) error {
	v := b.vhost(name)
	defer v.releaseAll()
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, w := range bothSides {
		renewing.Go(func() { v.keepAlive(ctx, w) })
	}
	var warned, lockedSince time.Time
	for {
		err := v.join(ctx, nil)
		locked, isLocked := errors.AsType[lockedError](err)
		if !isLocked || locked.on == here {
			lockedSince = time.Time{}
		} else if lockedSince.IsZero() {
			lockedSince = time.Now()
		} else if time.Since(lockedSince) > 5*retryPause { // the other instance holds the queues by now
			v.releaseAll()
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errtype.Is[fatal](err):
			v.setState(apart)
			return err
		case isLocked:
			if v.setState(inReserve) != inReserve {
				b.Say(fmt.Sprintf("another importer has locked vhost '%s' %v; this one is on standby", name, locked.on))
			}
		case v.setState(apart) != apart || time.Since(warned) > warnEvery:
			warned = time.Now()
			b.Warn(fmt.Sprintf("vhost '%s' is not joined, so no messages are forwarded; trying again: %v", name, err))
		}
		if tick.Sleep(ctx, retryPause) != nil {
			return nil
		}
	}
}

func (v *vhost) setState(to state) (was state) {
	v.mu.Lock()
	defer v.mu.Unlock()
	was, v.state = v.state, to
	return was
}

func (v *vhost) releaseAll() {
	for _, h := range v.holders {
		if h != nil {
			h.ReleaseAll()
		}
	}
}
