package server

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/transport/wsconn"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/protocols/mqtt"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// mqttOptions builds the MQTT server's options from the configuration.
func mqttOptions(c *config.Config) mqtt.Options {
	m := &c.MQTT
	return mqtt.Options{
		Anonymous: mqtt.Anonymous(localIfAuto(m.Anonymous)),
		Limits: mqtt.Limits{
			PacketMax: int(m.PacketMax), ReceiveMax: m.ReceiveMax,
			KeepAliveMax: orElse(m.KeepAliveMax, -1), SessionExpiryMax: orElse(m.SessionExpiryMax, -1),
			ConnectTimeout: m.ConnectTimeout, WriteTimeout: m.WriteTimeout,
		},
	}
}

// sessionOptions builds the options of MQTT sessions from the configuration.
func sessionOptions(c *config.Config) session.Options {
	m := &c.MQTT
	return session.Options{Node: c.Node, DeniedFilters: m.DeniedFilters, Rules: m.Rules, EraseAfter: c.Storage.EraseAfter, Limits: session.Limits{
		InFlight: m.InFlight, Subscriptions: m.Subscriptions, QoS0Backlog: m.QoS0Backlog, Partitions: m.Partitions,
		Sessions: m.Sessions, Retained: m.Retained,
		Backlog: session.Backlog{Time: m.BacklogTime, Bytes: m.BacklogBytes, Records: m.BacklogRecords},
	}}
}

// openSessions opens the session view. A node that serves no MQTT needs it too: it may be the
// leader, and its AMQP clients publish to subscribers on other nodes.
func (g *Gateway) openSessions() {
	o := g.plan.sessions
	o.Topics, o.Router, o.Logger = g.views.topics, g.views.router, partLogger(g.log, "sessions")
	o.Access = g.views.logins.Table()
	o.NewID, o.Now, o.After, o.Go = randomText, g.now, time.After, func(f func()) { go f() }
	if g.node != nil {
		o.Epoch, o.Dead, o.LastHeard = g.node.Epoch(), g.node.Dead, g.node.LastHeard
	}
	o.Restored = g.restorePoint()
	g.views.sessions = session.Open(o)
}

// leftWillsMax limits how long the previous process's will messages can delay startup.
const leftWillsMax = 10 * time.Second

// publishLeftWills publishes the will messages that the previous process left, so that they precede
// anything that a reconnecting client publishes. In a cluster, the leader publishes them.
func (g *Gateway) publishLeftWills(ctx context.Context) {
	for end := g.now().Add(leftWillsMax); g.node == nil && ctx.Err() == nil && g.now().Before(end); {
		// The periodic sweep retries after an error, and reports the error if it persists.
		if next, err := g.views.sessions.Sweep(); err != nil || next > 0 {
			return
		}
	}
}

func (g *Gateway) openMQTT() (frontEnd, error) {
	if g.mqtt == nil {
		g.mqtt = g.newMQTT()
	}
	return g.mqtt, nil
}

// openWebMQTT serves MQTT over WebSocket. Clients of MQTT 3.1 offer the second subprotocol.
func (g *Gateway) openWebMQTT() (frontEnd, error) {
	f, err := g.openMQTT()
	return g.overWebSocket(f, wsconn.Options{Subprotocols: []string{"mqtt", "mqttv3.1"}}), err
}

func (g *Gateway) mqttTraffic() *traffic {
	if g.mqtt == nil {
		return nil
	}
	f := g.mqtt.Stats()
	return &traffic{
		connections: f.Connected, in: f.Published, out: f.Delivered, bytesIn: f.BytesRead, bytesOut: f.BytesWritten,
		confirms: map[string]timing.Counts{"mqtt": g.mqtt.ConfirmTimes()},
	}
}

func (g *Gateway) newMQTT() *mqtt.Server {
	o := g.plan.mqtt
	o.Sessions, o.Logins, o.Clients = g.views.sessions, g.views.logins, &g.clients
	o.Version, o.Logger = g.opts.Version, partLogger(g.log, "mqtt")
	o.Near = g.nearAnonymousIf(g.plan.guess.anonymous)
	o.Memory, o.Quotas = g.store.Memory(), g.views.quotas
	return mqtt.New(o)
}

func (g *Gateway) publishSystem(context.Context) (time.Duration, error) {
	return g.mqtt.PublishSystem(), nil
}
