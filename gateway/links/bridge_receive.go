package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// read stores the messages of each read together, and acknowledges them afterwards.
func (s *bridged) read(ctx context.Context, c *connection, confirmed chan struct{}) error {
	subscribed := 0
	for {
		var packets []session.Incoming
		var acks []byte
		f, err := c.next()
		for missing := 0; err == nil && missing == 0; {
			switch f.Type {
			case wire.PUBLISH:
				packets, acks, err = s.receive(c, f, packets, acks)
			case wire.PUBREL:
				var ack wire.Ack
				if err = ack.Decode(f); err == nil {
					packets = append(packets, session.Incoming{PacketID: ack.PacketID, Release: true})
					acks = c.appendAck(acks, wire.PUBCOMP, ack.PacketID)
				}
			case wire.PUBACK, wire.PUBREC, wire.PUBCOMP:
				acks, err = s.acknowledge(c, f, acks)
				signal(confirmed)
			case wire.SUBACK:
				subscribed, err = s.checkSuback(f, subscribed%max(len(s.a.bridge.in), 1))
				c.mu.Lock()
				c.isOpen = c.isOpen || subscribed >= len(s.a.bridge.in)
				c.mu.Unlock()
				signal(confirmed)
			case wire.DISCONNECT:
				err = s.explainDisconnect(c, f, subscribed >= len(s.a.bridge.in))
			case wire.PINGRESP:
			default:
				err = fmt.Errorf("the remote sent an unexpected %v", f.Type)
			}
			if err == nil {
				f, missing, err = c.buffered()
			}
		}
		if err := s.a.checkBridgeLoop(c.at); err != nil {
			return err
		}
		if err := s.store(ctx, packets); err != nil {
			return err
		}
		if err = cmp.Or(err, c.write(acks)); err != nil {
			return err
		}
	}
}

// explainDisconnect returns why the remote is closing the connection. If the remote repeatedly
// rejects a message while nothing else is in flight, that message goes to __undelivered.
func (s *bridged) explainDisconnect(c *connection, f wire.Frame, isSubscribed bool) error {
	var p wire.Disconnect
	if err := p.Decode(f); err != nil {
		return err
	}
	why := fmt.Errorf("the remote closed the connection: %s", explainCode(p.Code, p.Properties))
	c.mu.Lock()
	sent := slices.Clone(c.sent)
	c.mu.Unlock()
	if len(sent) != 1 || !isSubscribed {
		return why
	}
	o, reason := sent[0], keptRefused
	switch p.Code {
	case wire.PacketTooLarge:
		reason = keptTooLarge
	case wire.MalformedPacket, wire.ProtocolError, wire.TopicNameInvalid, wire.PayloadFormatInvalid:
	default:
		return why
	}
	why = fmt.Errorf("after a message for '%.200s', %w", o.Topic, why)
	if digest := o.digest(); digest != s.blamed {
		s.blamed, s.blames = digest, 0
	}
	if s.blames++; s.blames < blamesMax {
		return why
	}
	if err := s.giveUp(o, flaw{reason, why}); err != nil {
		return err
	}
	c.mu.Lock()
	c.sent = c.sent[1:] // the sender only appends
	c.mu.Unlock()
	s.finish(o)
	return why
}

func (s *bridged) receive(c *connection, f wire.Frame, packets []session.Incoming, acks []byte) ([]session.Incoming, []byte, error) {
	var p wire.Publish
	if err := p.Decode(f); err != nil {
		return packets, acks, err
	}
	if len(p.Topic) == 0 {
		return packets, acks, errors.New("the remote sent a topic alias, which the bridge has not enabled")
	}
	if p.QoS == 2 && !p.Dup { // the message is new, even if a remote that crashed reuses an unreleased id
		packets = append(packets, session.Incoming{PacketID: p.PacketID, Release: true})
	}
	// The remote's session may have subscriptions of an earlier definition.
	if r, _ := s.a.bridge.match(s.a.bridge.in, p.Topic); r != nil {
		packets = append(packets, session.Incoming{Message: messageOf(&p, r.apply(p.Topic)), PacketID: p.PacketID, Mute: true})
	}
	switch p.QoS {
	case 1:
		acks = c.appendAck(acks, wire.PUBACK, p.PacketID)
	case 2:
		acks = c.appendAck(acks, wire.PUBREC, p.PacketID)
	}
	return packets, acks, nil
}

// acknowledge handles PUBACK, PUBREC and PUBCOMP, and appends the response, if any, to acks.
func (s *bridged) acknowledge(c *connection, f wire.Frame, acks []byte) ([]byte, error) {
	var ack wire.Ack
	// Mosquitto has this code for its message_size_limit, although the standard does not allow it.
	if err := ack.Decode(f); err != nil && ack.Code != wire.PacketTooLarge {
		return acks, err
	}
	var o *outgoing
	c.mu.Lock()
	if i := c.find(ack.PacketID); i >= 0 {
		o = c.sent[i]
	}
	c.mu.Unlock()
	switch {
	case o == nil:
		s.complete(c, f.Type, ack.PacketID)
		return acks, nil
	case f.Type == wire.PUBCOMP && !o.isReceived: // see mayHoldStaleIDs
		return acks, nil
	case f.Type == wire.PUBCOMP:
		ack.Code = wire.Success // the remote has accepted the message in its PUBREC
	case f.Type == wire.PUBREC && !ack.Code.Failed() && o.localQoS == 2:
		o.isReceived = true
		if !s.isExactlyOnce {
			return c.appendAck(acks, wire.PUBREL, ack.PacketID), nil
		}
		c.expect(ack.PacketID)
	}
	return acks, s.confirm(c, o, &ack)
}

// confirm finishes a message that the remote has accepted or refused.
func (s *bridged) confirm(c *connection, o *outgoing, ack *wire.Ack) error {
	var why error
	if ack.Code.Failed() {
		why = fmt.Errorf("%s refuses a message for '%.200s': %s", c.at.shown, o.Topic, explainCode(ack.Code, ack.Properties))
	} else {
		s.accepted++
	}
	if reason := s.reasonToKeep(o, ack.Code); reason != "" {
		if err := s.giveUp(o, flaw{reason, why}); err != nil {
			return err
		}
		why = nil
	}
	c.mu.Lock()
	i := c.find(o.PacketID)
	c.sent = slices.Delete(c.sent, i, i+1)
	if why != nil {
		o.Dup = false
		c.refused, o.refusedAt = append(c.refused, o), cmp.Or(o.refusedAt, s.accepted+1)
		c.holdsUp = c.holdsUp || ack.Code != wire.NotAuthorized
	}
	c.mu.Unlock()
	if why != nil {
		s.a.noteStored(0, why)
	} else {
		s.finish(o)
	}
	return nil
}

// reasonToKeep returns the reason for moving a message to __undelivered, or "" unless the code
// blames the message itself. A missing permission counts as the bridge's problem, until the remote
// refuses the message again after accepting others.
func (s *bridged) reasonToKeep(o *outgoing, code wire.Code) string {
	switch {
	case code == wire.PacketTooLarge:
		return keptTooLarge
	case code == wire.TopicNameInvalid, code == wire.PayloadFormatInvalid, code == wire.NotAuthorized && o.refusedAt > 0 && s.accepted >= o.refusedAt:
		return keptRefused
	}
	return ""
}

// checkSuback returns how many filters the remote has granted so far.
func (s *bridged) checkSuback(f wire.Frame, before int) (int, error) {
	var ack wire.Suback
	if err := ack.Decode(f); err != nil {
		return 0, err
	}
	rules := s.a.bridge.in
	for i, code := range ack.Codes {
		if code.Failed() && before+i < len(rules) {
			return 0, fmt.Errorf("the remote refuses the subscription to '%s': %s", rules[before+i].filter, explainCode(code, ack.Properties))
		}
	}
	if before+len(ack.Codes) >= len(rules) {
		s.a.noteReady()
	}
	return before + len(ack.Codes), nil
}
