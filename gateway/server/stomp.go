package server

import (
	"net"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/wsconn"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/stomp"
	"github.com/polylog-broker/polylog/protocols/stream"
)

type stompPlan struct {
	limits    stomp.Limits
	anonymous string // none, local, all
	guesses   bool   // a container's neighbours count as local
}

func planSTOMP(c *config.Config) stompPlan {
	a := &c.AMQP
	return stompPlan{anonymous: localIfAuto(c.STOMP.Anonymous), guesses: planGuess(c).guest && c.STOMP.Anonymous == "auto", limits: stomp.Limits{
		MessageMax: int(a.MessageMax), PublishBytes: int(a.PublishBuffer), WriteBytes: int(a.DeliveryBuffer), UnackedMax: a.UnackedMax,
		HandshakeTimeout: a.HandshakeTimeout, WriteTimeout: a.WriteTimeout, CloseTimeout: a.CloseTimeout,
	}}
}

func (g *Gateway) openSTOMP() (frontEnd, error) {
	if g.stomp != nil {
		return g.stomp, nil
	}
	p, v := g.plan.stomp, g.views
	near := g.nearAnonymousIf(p.guesses)
	o := stomp.Options{
		Store: g.store, Router: v.router, Queues: v.queues, Logins: v.logins, Quotas: v.quotas, Clients: &g.clients, Limits: p.limits,
		Node: g.opts.Config.Node, Version: g.opts.Version, Now: g.now, Logger: partLogger(g.log, "stomp"),
		Anonymous: func(from net.Conn) bool {
			return p.anonymous == "all" || p.anonymous == "local" && stream.IsLocalClient(from, near)
		},
	}
	if g.node != nil {
		o.Epoch = g.node.Epoch()
	}
	g.stomp = stomp.New(o)
	return g.stomp, nil
}

// openWebSTOMP serves STOMP over WebSocket. As with RabbitMQ, the client does not have to offer a
// subprotocol.
func (g *Gateway) openWebSTOMP() (frontEnd, error) {
	f, err := g.openSTOMP()
	return g.overWebSocket(f, wsconn.Options{
		// Some clients offer the oldest first, and then speak the version that was chosen.
		Subprotocols: []string{"v12.stomp", "v11.stomp", "v10.stomp"}, Ranked: true, SubprotocolOptional: true, Messages: true,
	}), err
}

// stompStats returns the STOMP statistics, or nil if STOMP is disabled.
func (g *Gateway) stompStats() *stomp.Stats {
	if g.stomp == nil {
		return nil
	}
	return new(g.stomp.Stats())
}

func (g *Gateway) stompTraffic() *traffic {
	f := g.stompStats()
	if f == nil {
		return nil
	}
	return &traffic{
		connections: f.Connections, in: f.Published, out: f.Delivered, bytesIn: f.BytesRead, bytesOut: f.BytesWritten,
		counters: map[string]int64{"publish": f.Published, "confirm": f.Confirmed, "ack": f.Acknowledged, "drop_unroutable": f.Unroutable},
		confirms: map[string]timing.Counts{"stomp": g.stomp.ConfirmTimes()},
	}
}
