package links

import (
	"cmp"
	"context"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// shovel parses a RabbitMQ dynamic shovel.
func (d definition) shovel() plan {
	p := plan{from: d.end("src-"), to: d.end("dest-"), limit: noLimit}
	d.readPace(&p)
	// RabbitMQ ignores these keys too, or needs them only internally.
	d.key("src-address", "dest-address", "dest-properties", "dest-application-properties", "dest-message-annotations", "internal", "internal_owner")
	p.from.consumerArguments = d.Table(d.key("src-consumer-args"))
	p.addsForwardHeaders = d.Flag(d.key("dest-add-forward-headers", "add-forward-headers"), false)
	p.addsTimestamp = d.Flag(d.key("dest-add-timestamp-header", "add-timestamp-header"), false)
	p.consumerTag = orEmpty(d.name("src-consumer-name"))
	if start, has := p.from.consumerArguments.Get(argStreamOffset); has {
		if _, err := stream.ParseStart(start, partitionsIn(start), 0); err != nil {
			d.Refuse("src-consumer-args", "has an invalid "+argStreamOffset+": "+err.Error())
		}
	}

	key := d.key("dest-publish-properties", "publish-properties")
	nested := &api.Fields{Values: d.Object(key)}
	p.properties = api.ReadProperties(nested)
	if nested.Err != nil {
		d.Refuse(key, "is wrong: "+nested.Err.Error())
	} else if _, err := p.properties.AppendTo(nil); err != nil {
		d.Refuse(key, "is wrong: "+err.Error())
	}
	switch key := d.key("src-delete-after", "delete-after"); d.Text(key) {
	case "", "never":
	case "queue-length":
		p.limit = queueLength
	default:
		number := api.Fields{Values: d.Values}
		p.limit = number.Number(key, 0, math.MaxInt64, 0)
		if number.Err != nil {
			d.Refuse(key, "must be never, queue-length or a number of messages")
		}
	}
	if p.from.queue == "" && orEmpty(p.from.exchange) == "" {
		d.Refuse("src-queue", "or 'src-exchange' is missing")
	}
	if d.Err == nil && p.limit == noLimit && p.feedsItself() {
		d.Refuse("dest-queue", "or 'dest-exchange' must differ from the source, or messages would loop forever")
	}
	return p
}

// partitionsIn returns a partition count that is large enough for any valid x-stream-offset.
func partitionsIn(start message.Value) int {
	if _, isTable := start.Table(); isTable {
		return partitionsMax
	}
	return 1
}

func (d definition) end(side string) end {
	switch protocol := d.Text(d.key(side + "protocol")); protocol {
	case "", "amqp091", "local":
	case "amqp10":
		d.Refuse(side+"protocol", "cannot be amqp10: links support only AMQP 0-9-1 and MQTT")
	default:
		d.Refuse(side+"protocol", "must be amqp091 or local")
	}
	e := end{
		uris:  readURIs(d.Fields, d.key(side+"uri"), "amqp", topic.DefaultNamespace),
		queue: orEmpty(d.name(side + "queue")), exchange: d.name(side + "exchange"), key: d.name(side + "exchange-key"),
		arguments: d.Table(d.key(side + "queue-args")), isPredeclared: d.Flag(d.key(side+"predeclared"), false),
	}
	if d.Text(side+"protocol") == "amqp10" { // it does not run here, but a plan leaves its queue alone
		address := d.Text(side + "address")
		e.queue, _ = url.PathUnescape(address[strings.LastIndexByte(address, '/')+1:])
		if strings.HasPrefix(address, "/exchange") || strings.HasPrefix(address, "/topic/") {
			e.queue = ""
		}
	}
	if e.queue != "" && orEmpty(e.exchange) != "" {
		d.Refuse(side+"queue", "and '"+side+"exchange' are mutually exclusive")
	}
	if e.queue != "" {
		e.exchange, e.key = nil, nil
	}
	return e
}

// feedsItself reports whether the names alone show that the target leads back to the source.
func (p *plan) feedsItself() bool {
	from, to := p.from.uris[0], p.to.uris[0]
	switch {
	case from.address != to.address || from.vhost != to.vhost:
		return false
	case p.to.queue != "":
		return p.to.queue == p.from.queue
	case p.to.key != nil:
		return p.from.queue == *p.to.key && p.to.exchange != nil && *p.to.exchange == ""
	}
	return p.to.exchange == nil || p.from.queue == "" && *p.to.exchange == *p.from.exchange
}

// fitted shortens a generated name, and keeps it unique.
func fitted(name string, space int) string {
	if len(name) <= space {
		return name
	}
	sum := digest([]byte(name))
	return strings.ToValidUTF8(name[:space-len(sum)], "") + sum
}

// sourceName identifies a shovel's source queue, to distinguish it from the sources of earlier
// definitions.
func (l *link) sourceName() string {
	return digest([]byte(l.sourceAddress()), []byte(l.from.uris[0].vhost), []byte(l.from.queue), startIn(l.from.consumerArguments))
}

// ownQueue returns the queue in which the messages of a shovel's source exchange wait.
func (l *link) ownQueue() string { return fitted("shovel."+l.Name+"."+l.ID, nameMax) }

func (l *link) ownBinding() exchange.Binding {
	return exchange.Binding{Source: *l.from.exchange, Destination: l.ownQueue(), Key: orEmpty(l.from.key)}
}

// formerBindings returns the bindings that earlier definitions may have given its queue.
func (a *attempt) formerBindings() (all []exchange.Binding) {
	for _, made := range a.at.Bound {
		if b := (exchange.Binding{Source: made[0], Destination: a.ownQueue(), Key: made[1]}); !b.Equals(a.ownBinding()) {
			all = append(all, b)
		}
	}
	return all
}

// collect binds the shovel's own queue, and keeps it bound. It adds a new binding before it removes
// the old one, so a change of the key loses nothing.
func (a *attempt) collect(ctx context.Context, from side) error {
	if err := a.requireOwnQueue(from); err != nil {
		return err
	}
	if err := a.awaitNoConsumer(ctx, from, a.ownQueue()); err != nil {
		return err
	}
	if err := ensureQueue(ctx, from, a.ownQueue(), a.from.arguments, false); err != nil {
		return err
	}
	own := [2]string{*a.from.exchange, orEmpty(a.from.key)}
	a.unwanted = a.formerBindings()
	if !slices.Contains(a.at.Bound, own) {
		a.at.Bound = append(a.at.Bound, own)
	}
	if err := a.save(ctx); err != nil { // AMQP cannot list bindings, so a later leader needs this record
		return err
	}
	isDraining, err := a.bindOwn(ctx, from)
	if err != nil {
		return err
	}
	if len(a.unwanted) == 0 {
		a.at.Bound = [][2]string{own}
	}
	a.beside(ctx, func(ctx context.Context) error {
		return a.keepBound(ctx, from, func() (err error) {
			for {
				if isDraining {
					tick.Sleep(ctx, lookStep)
				}
				if ctx.Err() != nil {
					return nil
				}
				if isDraining, err = a.bindOwn(ctx, from); !isDraining {
					return err
				}
			}
		})
	})
	return nil
}

// bindOwn binds the shovel's own queue. A missing exchange is not an error while that queue has
// messages, which would otherwise be stranded.
func (a *attempt) bindOwn(ctx context.Context, from side) (isDraining bool, err error) {
	if err := from.bind(ctx, a.ownBinding()); err != nil {
		if has, unsure := from.hasExchange(ctx, *a.from.exchange); has || unsure != nil || !from.hasReady(a.ownQueue()) {
			return false, err
		}
		a.noteUnbound(err)
		return true, nil
	}
	for _, b := range a.unwanted {
		if err := from.unbind(ctx, b); ctx.Err() != nil {
			return false, ctx.Err()
		} else if err != nil {
			a.b.Log.Warnf("%s cannot remove its old binding to %q with the key %q: %q", a.link, b.Source, b.Key, err)
		}
	}
	a.unwanted = nil
	a.noteUnbound(nil)
	return false, nil
}

// runShovel forwards messages until it fails or is stopped.
func (a *attempt) runShovel(ctx context.Context) error {
	from, err := a.reachEnd(ctx, &a.from, &a.to)
	if err != nil {
		return err
	}
	// Set up the queue before the target, so that it collects messages while the target is down.
	source := a.from.queue
	if source == "" {
		source, err = a.ownQueue(), a.adviseOnOwnQueue(from, a.collect(ctx, from))
	} else {
		// Declaring a queue in place of a deleted stream would keep its owner from recreating the stream.
		wasStream := a.at.Stream == a.sourceName() && textIn(a.from.arguments, "x-queue-type") != "stream"
		err = ensureQueue(ctx, from, source, a.from.arguments, a.from.isPredeclared || wasStream)
	}
	if err != nil {
		return err
	}
	a.keepsUnroutable = a.from.queue != ""
	if err := a.openTarget(func() error { return a.reachShovelTarget(ctx, from, source) }); err != nil {
		return err
	}
	return a.adviseOnOwnQueue(from, from.carry(ctx, a, source))
}

func (a *attempt) reachShovelTarget(ctx context.Context, from side, source string) error {
	to, err := a.reachEnd(ctx, &a.to, &a.from)
	if err != nil {
		return err
	}
	if a.to.queue != "" {
		err = ensureQueue(ctx, to, a.to.queue, a.to.arguments, a.to.isPredeclared)
	} else if name := orEmpty(a.to.exchange); name != "" {
		err = requireExchange(ctx, to, name)
	}
	if err != nil {
		return err
	}
	if a.limit == noLimit && a.to.queue == source && from.isLocal() && to.isLocal() && from.uri().vhost == to.uri().vhost {
		return api.BadRequest("the source and the target are the same queue")
	}
	if a.addsForwardHeaders {
		a.hop = a.shovelHop(from.uri(), to.uri())
	}
	return a.targetAt(to)
}

// shovelHop returns a function that adds the shovel to the x-shovelled header.
func (a *attempt) shovelHop(from, to uri) *hop {
	texts := [][2]string{
		{"shovelled-by", a.clusterName()}, {"shovel-type", "dynamic"}, {"shovel-name", a.Name}, {"shovel-vhost", a.Vhost},
		{"src-uri", from.shown}, {"dest-uri", to.shown},
		{"src-queue", a.from.queue}, {"src-exchange", orEmpty(a.from.exchange)}, {"src-exchange-key", orEmpty(a.from.key)},
		{"dest-queue", a.to.queue}, {"dest-exchange", orEmpty(a.to.exchange)}, {"dest-exchange-key", orEmpty(a.to.key)},
	}
	texts = slices.DeleteFunc(texts, func(t [2]string) bool { return t[1] == "" })
	return &hop{header: "x-shovelled", write: func(b *message.TableBuilder, _ *heldMessage) {
		for _, t := range texts {
			b.Text(t[0], t[1])
		}
	}}
}

func (e *end) describe() string {
	if len(e.uris) == 0 || e.uris[0].scheme == "" {
		return ""
	}
	what := "each message's exchange"
	if e.queue != "" {
		what = "queue " + e.queue
	} else if e.exchange != nil {
		what = "exchange " + cmp.Or(*e.exchange, "amq.default")
	}
	if e.key != nil {
		what += " with key " + *e.key
	}
	if u := e.uris[0]; u.address != "" {
		return what + " at " + u.shown
	}
	return what + " in " + e.uris[0].vhost
}
