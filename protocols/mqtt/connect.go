package mqtt

import (
	"crypto/rand"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/mqttprops"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// connect handles CONNECT. The caller sends the refusal, if there is one.
func (c *connection) connect() error {
	f, err := c.next()
	if err != nil {
		return err
	}
	c.in.keep() // the packet is still needed after the packets of an enhanced authentication
	var p wire.Connect
	err = p.Decode(f)
	c.decoder.Version = p.Version
	if err != nil {
		return err
	}
	c.client, c.bridge = string(p.ClientID), p.Bridge
	ack := wire.Connack{Properties: c.negotiate(&p)}
	if c.client == "" && (p.Version == wire.V5 || p.Version == wire.V311 && p.CleanStart) {
		c.client = "auto-" + rand.Text()
		ack.Properties = ack.Properties.AddString(wire.AssignedClientIdentifier, c.client)
	}
	id, err := c.login(&p, &ack)
	if err != nil {
		return err
	}
	if len(ack.Append(nil, p.Version)) > c.packetMax {
		return wire.Errorf(wire.PacketTooLarge, "the maximum packet size leaves no room for CONNACK")
	}
	r := c.request(&p)
	if r.Principal, err = c.enter(id); err != nil {
		return err
	}
	if err := c.register(r.Principal); err != nil {
		return err
	}
	c.meter = c.server.opts.Quotas.Meter(id.Name).WithAliases(r.Principal)
	s, present, err := c.server.opts.Sessions.Connect(r)
	if err != nil {
		return err
	}
	ack.SessionPresent = present
	if wanted, _ := p.Properties.Int(wire.RequestResponseInformation); wanted == 1 {
		c.addResponseInformation(&ack)
	}
	c.write(&ack)
	c.session.Store(s)
	c.decoder.MaxSize, c.due, c.heard = c.server.opts.Limits.PacketMax, time.Time{}, true
	s.Resume()
	return nil
}

// responseRoot is the first level of the suggested response topics, so all share a log topic.
const responseRoot = "mqtt-responses/"

// addResponseInformation suggests a topic for responses, if the client's packet size allows. The
// topic depends only on the client identifier, so a stored subscription to it stays valid.
func (c *connection) addResponseInformation(ack *wire.Connack) {
	level, longer := strings.ReplaceAll(url.PathEscape(c.client), "+", "%2B"), *ack
	longer.Properties = ack.Properties.AddString(wire.ResponseInformation, responseRoot+level)
	if len(longer.Append(nil, wire.V5)) <= c.packetMax {
		*ack = longer
	}
}

// negotiate records the client's limits, and returns the properties with the server's limits.
func (c *connection) negotiate(p *wire.Connect) (reported wire.Properties) {
	l := &c.server.opts.Limits
	reported = reported.AddInt(wire.ReceiveMaximum, uint32(l.ReceiveMax)).
		AddInt(wire.MaximumPacketSize, uint32(l.PacketMax)).AddInt(wire.TopicAliasMaximum, aliasesMax)

	if size, found := p.Properties.Int(wire.MaximumPacketSize); found {
		c.packetMax = int(min(size, wire.MaxPacketSize))
	}
	aliases, _ := p.Properties.Int(wire.TopicAliasMaximum)
	c.outgoing.aliasesMax = int(min(aliases, aliasesMax))
	wanted, found := p.Properties.Int(wire.RequestProblemInformation)
	c.explainAcks = !found || wanted == 1

	keepAlive := time.Duration(p.KeepAlive) * time.Second
	if p.Version == wire.V5 && l.KeepAliveMax > 0 && (keepAlive == 0 || keepAlive > l.KeepAliveMax) {
		keepAlive = l.KeepAliveMax
		reported = reported.AddInt(wire.ServerKeepAlive, uint32(keepAlive/time.Second))
	}
	c.patience = keepAlive * 3 / 2

	expiry, _ := p.Properties.Int(wire.SessionExpiry)
	if p.Version != wire.V5 && !p.CleanStart {
		expiry = session.Forever
	}
	if c.expiry = c.server.limitExpiry(expiry); c.expiry != expiry {
		reported = reported.AddInt(wire.SessionExpiry, c.expiry)
	}
	return reported
}

func (s *Server) limitExpiry(seconds uint32) uint32 {
	if limit := s.opts.Limits.SessionExpiryMax; limit > 0 {
		return uint32(min(time.Duration(seconds), limit/time.Second))
	}
	return seconds
}

func (c *connection) request(p *wire.Connect) session.Request {
	sendMax, _ := p.Properties.Int(wire.ReceiveMaximum)
	r := session.Request{
		Namespace: c.account.vhost, ClientID: c.client, CleanStart: p.CleanStart, Expiry: c.expiry,
		SendMax: int(sendMax), Sink: c, IsBridge: p.Bridge,
		// A PINGREQ is not read during an upload, and clients wait one keep alive for its response. It
		// may be queued behind several writes, so each upload gets a quarter of that time.
		UploadPatience: c.patience / 6,
	}
	if p.Version == wire.V5 {
		r.ReceiveMax = c.server.opts.Limits.ReceiveMax
	}
	if w := &p.Will; p.HasWill {
		r.Will = &message.MQTT{Topic: w.Topic, Payload: w.Payload, QoS: w.QoS, Retain: w.Retain}
		r.WillDelay, _ = w.Properties.Int(wire.WillDelay)
		mqttprops.Read(w.Properties, r.Will, nil)
	}
	return r
}
