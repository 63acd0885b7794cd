package links

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The upstream gets a queue and, between its exchange and that queue, a funnel. A funnel is an
// internal exchange with a copy of each local binding. AMQP cannot list bindings, so each attempt
// builds a new funnel and then deletes the old one. The names are the same as RabbitMQ's, so that
// the link takes over RabbitMQ's backlog.

const (
	federationPrefix   = "federation: "
	headerReceivedFrom = "x-received-from"
	argBoundFrom       = "x-bound-from"
)

func (l *link) upstreamQueue(cluster, vhost string) string {
	name := federationPrefix + *l.from.exchange + " -> " + cluster
	if vhost != l.Vhost {
		name += ":" + l.Vhost + ":" + l.object
	} else if *l.from.exchange != l.object {
		name += ":" + l.object
	}
	return fitted(name, nameMax-len(" A"))
}

func (a *attempt) runFederatedExchange(ctx context.Context) error {
	here, err := a.reach(ctx, a.to.uris)
	if err != nil {
		return err
	}
	from, err := a.reachEnd(ctx, &a.from, &a.to)
	if err != nil {
		return err
	}
	if from.isLocal() && from.uri().vhost == a.Vhost && *a.from.exchange == a.object {
		return errors.New("the upstream is the exchange itself")
	}
	cluster := a.clusterName()
	f := &funnel{a: a, side: from, queue: a.upstreamQueue(cluster, from.uri().vhost), cluster: cluster, bound: map[string]exchange.Binding{}}
	if err := a.awaitNoConsumer(ctx, from, f.queue); err != nil {
		return err
	}
	if err := f.requirePermissions(); err != nil {
		return err
	}
	if err := f.build(ctx); err != nil {
		return err
	}
	a.beside(ctx, f.follow)
	a.beside(ctx, func(ctx context.Context) error {
		return a.keepBound(ctx, from, func() error { return f.bindAgain(ctx) })
	})
	a.dropsTravelled = true
	a.hop = &hop{header: headerReceivedFrom, write: func(b *message.TableBuilder, _ *heldMessage) {
		b.Text("uri", from.uri().shown)
		b.Text("exchange", *a.from.exchange)
		b.Bool("redelivered", false)
		b.Text("cluster-name", from.clusterName())
		b.Text("vhost", from.uri().vhost)
	}}
	if err := a.openTarget(func() error { return a.targetAt(here) }); err != nil {
		return err
	}
	return from.carry(ctx, a, f.queue)
}

// awaitNoConsumer returns an error if another consumer reads a queue at another broker. It waits
// briefly, because the link's own previous consumer may still be closing.
func (l *link) awaitNoConsumer(ctx context.Context, from side, queue string) error {
	s, isRemote := from.(*remoteVhost)
	for began := time.Now(); isRemote; tick.Sleep(ctx, 2*retryMin) {
		if _, consumers, _ := s.count(queue); consumers == 0 { // the next request reports any error
			break
		}
		if time.Since(began) > stopGrace || ctx.Err() != nil {
			return s.sharedError(l, queue)
		}
	}
	return nil
}

func (s *remoteVhost) sharedError(l *link, queue string) error {
	advice := "give each broker a unique cluster_name"
	if l.kind == Shovel {
		advice = "it may be a restored copy of this broker, or a connection that has not timed out yet"
	}
	return s.explain(fmt.Errorf("the queue '%s' has another consumer, so each would get half of the messages; %s", queue, advice))
}

// funnel is the internal exchange at the upstream.
type funnel struct {
	a                    *attempt
	side                 side
	name, queue, cluster string
	stamp                []byte // version of the local bindings when they were copied

	mu    sync.Mutex
	bound map[string]exchange.Binding // by key and arguments
}

func (f *funnel) build(ctx context.Context) error {
	if err := f.ensureSource(ctx); err != nil {
		return err
	}
	if err := ensureQueue(ctx, f.side, f.queue, f.a.from.arguments, false); err != nil {
		return err
	}
	old := f.queue + " B"
	f.name = f.queue + " A"
	if has, err := f.side.hasExchange(ctx, f.name); err != nil {
		return err
	} else if has {
		f.name, old = old, f.name
	}
	if err := f.declare(ctx); err != nil {
		return err
	}
	if err := f.side.bind(ctx, exchange.Binding{Source: f.name, Destination: f.queue}); err != nil {
		return err
	}
	if err := f.copyBindings(ctx); err != nil {
		return err
	}
	return f.side.deleteExchange(ctx, old)
}

// ensureSource declares the upstream's exchange with the local exchange's properties, if it is
// missing.
func (f *funnel) ensureSource(ctx context.Context) error {
	if has, err := f.side.hasExchange(ctx, *f.a.from.exchange); err != nil || has {
		return err
	}
	d, err := f.a.b.Router.Exchange(f.a.Vhost, f.a.object)
	if err != nil {
		return err
	}
	d.Name = *f.a.from.exchange
	return f.side.declareExchange(ctx, d)
}

// declare creates the funnel. At a RabbitMQ without the federation plugin, it is a fanout exchange.
// Messages that were already federated then cross the network, and are dropped here.
func (f *funnel) declare(ctx context.Context) error {
	if has, err := f.side.hasExchange(ctx, f.name); err != nil || has {
		return err
	}
	var b message.TableBuilder
	b.Text("x-downstream-name", f.cluster)
	b.Text("x-downstream-vhost", f.a.Vhost)
	b.Text("x-internal-purpose", "federation")
	b.Int32("x-max-hops", 1)
	d := exchange.Declaration{Name: f.name, Type: exchange.FederationUpstream, Durable: true, AutoDelete: true, Internal: true}
	d.Arguments, _ = b.Table() // the table is well formed
	if f.a.lacksPlugin {
		d.Type = exchange.Fanout
	}
	err := f.side.declareExchange(ctx, d)
	if e, is := errors.AsType[*amqpclient.CloseError](err); is && !f.a.lacksPlugin && (e.Code == wire.CommandInvalid || e.Code == wire.PreconditionFailed) {
		f.a.lacksPlugin = true
		return errAgain
	}
	return err
}

func (f *funnel) follow(ctx context.Context) error {
	for f.a.awaitLook(ctx) {
		if !bytes.Equal(f.stamp, f.a.b.Router.Stamp()) {
			if err := f.copyBindings(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyBindings copies the local bindings to the funnel. It skips the bindings that other brokers'
// links have created here, because federated messages travel only one hop.
func (f *funnel) copyBindings(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	router := f.a.b.Router
	f.stamp = router.Stamp()
	unwanted := maps.Clone(f.bound)
	for _, b := range router.BindingsFrom(f.a.Vhost, f.a.object) {
		if _, isCopy := b.Arguments.Get(argBoundFrom); isCopy || b.ToExchange && strings.HasPrefix(b.Destination, federationPrefix) {
			continue
		}
		id := sized(b.Key) + string(b.Arguments.Bytes())
		delete(unwanted, id)
		if _, has := f.bound[id]; has {
			continue
		}
		arguments, err := f.marked(b.Arguments)
		if err != nil {
			return err
		}
		b = exchange.Binding{Source: *f.a.from.exchange, Destination: f.name, ToExchange: true, Key: b.Key, Arguments: arguments}
		if err := f.side.bind(ctx, b); err != nil {
			return err
		}
		f.bound[id] = b
	}
	for id, b := range unwanted {
		if err := f.side.unbind(ctx, b); err != nil {
			return err
		}
		delete(f.bound, id)
	}
	return nil
}

func (f *funnel) bindAgain(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.bound {
		if err := f.side.bind(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// marked adds the argument that keeps the upstream from copying a binding further.
func (f *funnel) marked(arguments message.Table) (message.Table, error) {
	var b message.TableBuilder
	for it := arguments.Fields(); it.Next(); {
		b.Value(string(it.Field().Name), it.Field().Value)
	}
	hops, _, _ := message.ParseValue([]byte{'s', 0, 1}) // RabbitMQ 3 reads only a short
	b.OpenArray(argBoundFrom)
	b.OpenTable("")
	b.Text("cluster-name", f.cluster)
	b.Text("vhost", f.a.Vhost)
	b.Text("exchange", f.a.Vhost+":"+f.a.object)
	b.Value("hops", hops)
	b.Close()
	b.Close()
	return b.Table()
}
