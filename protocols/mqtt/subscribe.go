package mqtt

import (
	"strings"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func (c *connection) subscribe(f wire.Frame) error {
	var p wire.Subscribe
	if err := p.Decode(f); err != nil {
		return err
	}
	id, _ := p.Properties.Int(wire.SubscriptionIdentifier)
	requests := make([]session.Subscription, len(p.Subscriptions))
	for i, w := range p.Subscriptions {
		if len(w.Filter) == 0 {
			return errEmptyFilter
		}
		if c.bridge {
			w.NoLocal, w.RetainAsPublished = true, true // an echo would loop between the brokers
		}
		requests[i] = session.Subscription{
			Filter: string(w.Filter), ID: id, QoS: w.QoS, NoLocal: w.NoLocal,
			RetainAsPublished: w.RetainAsPublished, RetainHandling: session.RetainHandling(w.RetainHandling),
		}
	}
	s := c.session.Load()
	outcomes, err := s.Subscribe(requests)
	if err != nil {
		return err
	}
	if err := c.writeWithin(c.suback(p.PacketID, requests, outcomes)); err != nil {
		return err
	}
	s.Resume()
	c.subscribed = true
	for i, o := range outcomes {
		if o.Retained && strings.HasPrefix(requests[i].Filter, "$SYS/") {
			s.Announce(c.server.systemMessages(), requests[i].Filter)
		}
	}
	return nil
}

// suback returns the answer to SUBSCRIBE. Its reason string explains the last refusal.
func (c *connection) suback(id uint16, requests []session.Subscription, outcomes []session.Outcome) *wire.Suback {
	ack, reason := &wire.Suback{PacketID: id, Codes: make([]wire.Code, len(requests))}, ""
	for i, o := range outcomes {
		ack.Codes[i] = wire.Code(requests[i].QoS)
		if o.Err != nil {
			ack.Codes[i], reason = explain(o.Err)
		}
	}
	if reason != "" && c.explainAcks {
		ack.Properties = c.reasonString(reason)
		if len(ack.Append(nil, c.decoder.Version)) > c.packetMax {
			ack.Properties = nil
		}
	}
	return ack
}

func (c *connection) unsubscribe(f wire.Frame) error {
	var p wire.Unsubscribe
	if err := p.Decode(f); err != nil {
		return err
	}
	filters := make([]string, len(p.Filters))
	for i, filter := range p.Filters {
		filters[i] = string(filter)
		if len(filter) == 0 {
			return errEmptyFilter
		}
	}
	refusals, err := c.session.Load().Unsubscribe(filters)
	if err != nil {
		return err
	}
	ack := wire.Unsuback{PacketID: p.PacketID, Codes: make([]wire.Code, len(filters))}
	for i, refusal := range refusals {
		if refusal != nil {
			ack.Codes[i], _ = explain(refusal)
		}
	}
	return c.writeWithin(&ack)
}

// writeWithin writes a response, unless it is larger than the client accepts.
func (c *connection) writeWithin(p packet) error {
	b := p.Append(nil, c.decoder.Version)
	if len(b) > c.packetMax {
		return wire.Errorf(wire.PacketTooLarge, "the answer exceeds the client's maximum packet size")
	}
	c.answer(append(c.out.Begin(), b...))
	return nil
}
