package rabbitmq

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// checkLinks fails if one of Polylog's links could duplicate or loop the messages of a one-way
// import. Such an import stores no state by which the node could stop the link.
func (r *RabbitMQ) checkLinks(ctx context.Context, file definitions) error {
	imported, vhosts := map[place]bool{}, map[string]bool{}
	for _, q := range r.open() {
		imported[q.place()], vhosts[q.vhost] = true, true
	}
	links, err := r.bridge.LinksToSource(ctx, func(vhost string) bool { return vhosts[vhost] })
	if len(links) == 0 {
		return err
	}
	bindings := file.entries("bindings")
	for _, l := range links {
		p := l.Peer
		isAffected := func(b entry) bool {
			switch {
			case b.Vhost != p.Vhost, p.SameQueue != "":
				return false
			case p.IsBridge():
				return b.Source == message.TopicExchange && (imported[b.destination()] || b.DestinationType == "exchange")
			}
			return imported[b.destination()] && (p.Queue == "" || p.Queue == b.Destination)
		}
		if imported[place{"queue", p.Vhost, p.SameQueue}] || slices.ContainsFunc(bindings, isAffected) {
			return sidebyside.LoopError{Link: l}
		}
	}
	return nil
}

// transferUntilLoop is transferAll for a one-way import. It stops if a looping link appears.
func (r *RabbitMQ) transferUntilLoop(ctx context.Context, file definitions, k *keeper) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	return r.transferAll(ctx, file, k, func(ctx context.Context, file definitions, _ time.Time) error {
		err := r.checkLinks(ctx, file)
		if errtype.Is[sidebyside.LoopError](err) {
			stop(err)
		}
		return err
	})
}

// mqttAddresses returns the source's MQTT listeners, under the host names that the importer uses.
func (r *RabbitMQ) mqttAddresses() (all []string) {
	amqpHost, _, _ := net.SplitHostPort(r.AMQP) // connecting reports an invalid address
	for _, l := range r.source.Listeners {
		if strings.HasPrefix(l.Protocol, "mqtt") {
			all = append(all, net.JoinHostPort(r.Management.Hostname(), l.Port.String()), net.JoinHostPort(amqpHost, l.Port.String()))
		}
	}
	return all
}
