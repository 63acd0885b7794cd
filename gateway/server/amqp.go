package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/amqp"
	"github.com/polylog-broker/polylog/protocols/amqp10"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// amqpOptions builds the AMQP server's options from the configuration.
func amqpOptions(c *config.Config) amqp.Options {
	return amqp.Options{
		Node: c.Node, TimeoutClosesChannel: c.Queue.TimeoutAction == "close",
		Limits: amqp.Limits{
			FrameMax: int(c.AMQP.FrameMax), ChannelMax: c.AMQP.ChannelMax, Heartbeat: orElse(c.AMQP.Heartbeat, -1), MessageMax: int(c.AMQP.MessageMax),
			PublishBytes: int(c.AMQP.PublishBuffer), WriteBytes: int(c.AMQP.DeliveryBuffer), UnackedMax: c.AMQP.UnackedMax,
			HandshakeTimeout: c.AMQP.HandshakeTimeout, WriteTimeout: c.AMQP.WriteTimeout, CloseTimeout: c.AMQP.CloseTimeout,
		},
	}
}

// amqpFront serves both versions of AMQP. The 0-9-1 server accepts each connection, and hands it
// over if its protocol header asks for 1.0.
type amqpFront struct {
	*amqp.Server
	v1 *amqp10.Server // gets no connections if amqp.v1 is off
}

func (g *Gateway) openAMQP() (_ frontEnd, err error) {
	if g.amqp == nil {
		g.amqp, err = g.newAMQP()
	}
	return g.amqp, err
}

func (g *Gateway) amqpTraffic() *traffic {
	if g.amqp == nil {
		return nil
	}
	f := g.amqp.Stats()
	return &traffic{
		connections: f.Connections, in: f.Published, out: f.Delivered + f.Got, bytesIn: f.BytesRead, bytesOut: f.BytesWritten,
		counters: map[string]int64{
			"publish": f.Published, "confirm": f.Confirmed, "ack": f.Acknowledged, // only the front-end sees the acks of streams
			"return_unroutable": f.Returned, "drop_unroutable": f.Unroutable - f.Returned,
		},
		confirms: map[string]timing.Counts{"amqp091": g.amqp.ConfirmTimes(), "amqp10": g.amqp.v1.ConfirmTimes()},
	}
}

func (g *Gateway) newAMQP() (*amqpFront, error) {
	o := g.plan.amqp
	o.Store, o.Router, o.Queues, o.Logins = g.store, g.views.router, g.views.queues, g.views.logins
	o.Version, o.Now, o.Logger = g.opts.Version, g.now, partLogger(g.log, "amqp")
	o.Clients, o.Inflow = &g.clients, new(stream.Inflow)
	o.Quotas = g.views.quotas
	if g.node != nil {
		o.Epoch = g.node.Epoch()
	}
	v1, err := amqp10.New(amqp10.Options{
		Store: o.Store, Router: o.Router, Queues: o.Queues, Logins: o.Logins, Limits: amqp10.Limits(o.Limits), Quotas: o.Quotas,
		Clients: o.Clients, Inflow: o.Inflow, Node: o.Node, Epoch: o.Epoch, Version: o.Version, Now: o.Now, Logger: o.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("AMQP cannot be served: %w", err)
	}
	if g.plan.amqp10 {
		o.HandOver = v1.Handle
	}
	s, err := amqp.New(o)
	if err != nil {
		return nil, fmt.Errorf("AMQP cannot be served: %w", err)
	}
	return &amqpFront{s, v1}, nil
}

// Drain drains the connections of both versions concurrently.
func (f *amqpFront) Drain(ctx context.Context) error {
	other := make(chan error)
	go func() { other <- f.v1.Drain(ctx) }()
	return errors.Join(f.Server.Drain(ctx), <-other)
}

// Stats returns the statistics of both versions, added up. An AMQP 1.0 session counts as a
// channel.
func (f *amqpFront) Stats() amqp.Stats { return f.statsWith(f.v1.Stats()) }

// statsWith is like Stats, but uses the given AMQP 1.0 statistics, so that the caller can
// subtract exactly those.
func (f *amqpFront) statsWith(v1 amqp10.Stats) amqp.Stats {
	sum := f.Server.Stats()
	sum.Connections += v1.Connections
	sum.Channels += v1.Sessions
	sum.Consumers += v1.Consumers
	sum.HandshakesFailed += v1.HandshakesFailed
	sum.LoginsRefused += v1.LoginsRefused
	sum.HeartbeatsMissed += v1.HeartbeatsMissed
	sum.SlowClients += v1.SlowClients
	sum.ConnectionErrors += v1.ConnectionErrors
	sum.ChannelErrors += v1.SessionErrors
	sum.BytesRead += v1.BytesRead
	sum.BytesWritten += v1.BytesWritten
	sum.Published += v1.Published
	sum.Confirmed += v1.Confirmed
	sum.Refused += v1.Refused
	sum.Unroutable += v1.Unroutable
	sum.Unbound += v1.Unbound
	sum.Returned += v1.Returned
	sum.Delivered += v1.Delivered
	sum.Acknowledged += v1.Acknowledged
	sum.Requeued += v1.Requeued
	sum.Rejected += v1.Rejected
	sum.PublishCommits += v1.PublishCommits
	sum.SettleCommits += v1.SettleCommits
	sum.PublishersBlocked += v1.PublishersBlocked
	return sum
}
