package sidebyside

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An ingress exchange is the exchange through which the importer publishes to a queue at the
// source. A delivery shows that exchange, and a worker may publish to it. An ingress exchange is
// therefore a direct exchange whose alternate exchange is the exchange that it stands for. Only
// ingressKey leads to the queue, through a fanout exchange. Without that step, a message for a
// queue that is down would be rerouted instead of returned. Both exchanges are deleted with the
// queue.

// mayStandFor reports whether an ingress exchange may forward to an exchange. It may not if its
// users could bypass a restriction on that exchange, because RabbitMQ checks only the exchange to
// which they publish. Such messages use only the fanout exchange.
func (t *sourceQueue) mayStandFor(ctx context.Context, exchange string) bool {
	if may, isKnown := t.isOpen[exchange]; isKnown || exchange == "" || IsOwn(exchange) {
		return may
	}
	t.s.mu.Lock()
	v := t.s.views[there]
	t.s.mu.Unlock()
	type permission struct{ Exchange string }
	var guarded []permission
	source := t.s.sides[there]
	x, _ := source.exchange(ctx, exchange) // in doubt, the exchange counts as restricted
	t.isOpen[exchange] = x != nil && !x.Internal &&
		source.get(ctx, source.path("vhosts", "topic-permissions"), &guarded) == nil && !slices.Contains(guarded, permission{exchange}) &&
		(v == nil || v.classes[t.q.name+ingressSeparator+exchange] == absent) // an older release has given the name to that queue
	return t.isOpen[exchange]
}

// declareIngress declares an ingress exchange, unless this channel has already done so.
func (t *sourceQueue) declareIngress(name string) error {
	if t.ingresses[name] {
		return nil
	}
	requests := []wire.Method{
		&wire.ExchangeDeclare{Exchange: []byte(name), Type: []byte("fanout"), Durable: true, AutoDelete: true},
		&wire.QueueBind{Queue: []byte(t.q.name), Exchange: []byte(name)},
	}
	if exchange, has := exchangeOf(name); has {
		fanout := ingressName(t.q.name, "")
		if err := t.declareIngress(fanout); err != nil {
			return err
		}
		var b message.TableBuilder
		b.Text("alternate-exchange", exchange)
		arguments, _ := b.Table() // the table is well formed
		requests = []wire.Method{
			&wire.ExchangeDeclare{Exchange: []byte(name), Type: []byte("direct"), Durable: true, AutoDelete: true, Arguments: arguments.Bytes()},
			&wire.ExchangeBind{Destination: []byte(fanout), Source: []byte(name), RoutingKey: []byte(ingressKey)},
		}
	}
	for _, request := range requests {
		if err := t.call(request); err != nil {
			return fmt.Errorf("binding it to '%s' at the source: %w", name, err)
		}
	}
	t.ingresses[name] = true
	return nil
}

// ingressesThatStay returns the ingress exchanges of the queues that are pinned to the source.
func (b *Bridge) ingressesThatStay(t importapi.Topology) map[string]bool {
	kept := map[string]bool{}
	for _, kind := range []string{"queue", "exchange"} {
		for _, x := range t.Bindings {
			if x.DestinationType == kind && strings.HasPrefix(x.Source, ingressPrefix) && (kind == "queue" && b.IsThere(x.Destination) || kept[x.Destination]) {
				kept[x.Source] = true
			}
		}
	}
	return kept
}
