package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// These are the values of a bridge's "notifications" key, and the payloads of a notification.
const (
	notifyNobody, notifyLocal, notifyBoth = "off", "local", "both"
	stateDown, stateUp                    = "0", "1"
)

// dropsOffline reports whether the bridge discards messages from an outage. Such a bridge reopens
// its session for each connection, so that MQTT's rules for a returning client apply.
func (b *bridge) dropsOffline() bool { return b.isLocalClean || !b.queuesQoS0 }

// goOnline prepares the session for a new connection, before anything is read from it.
func (s *bridged) goOnline(c *connection) error {
	b := s.a.bridge
	if b.dropsOffline() && !s.isOnline { // switching back to the first address is not an outage
		s.closeSession()
		if err := s.openSession(); err != nil {
			return err
		}
		if err := s.subscribe(session.SendRetainedIfNew); err != nil {
			return err
		}
	}
	if err := s.resumeQoS2(c); err != nil {
		return err
	}
	s.notifyLocally(stateUp)
	if b.resendsRetained {
		// A remote that has kept its session already has its own retained values, or newer ones.
		handling := session.SendAllRetained
		if c.isResumed && len(s.a.to.uris) == 1 {
			handling = session.SendRetained
		}
		if err := s.subscribe(handling); err != nil {
			return err
		}
	}
	s.lastIndex = c.index
	s.setOnline(true)
	s.calling.Lock()
	defer s.calling.Unlock()
	s.session.AwaitRetained() // read the local retained values before the remote's replace them
	return nil
}

func (s *bridged) goOffline() {
	s.setOnline(false)
	s.notifyLocally(stateDown)
}

func (s *bridged) setOnline(is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isOnline = is
	if !is && s.a.bridge.dropsOffline() {
		s.a.noteBacklog(nil) // the bridge takes no messages now, so only the session knows the backlog
	} else {
		s.noteIfIdle()
	}
}

func (b *bridge) stateTopic(clientID string) []byte {
	return []byte(cmp.Or(b.notificationTopic, "$SYS/broker/connection/"+clientID+"/state"))
}

// notifyLocally publishes the bridge's state in this broker. A failure must not stop the bridge,
// because forwarding may be what frees a full disk.
func (s *bridged) notifyLocally(state string) {
	a := s.a
	s.calling.Lock()
	defer s.calling.Unlock()
	if a.bridge.notifications == notifyNobody || s.session == nil || s.notified == state {
		return
	}
	packets := []session.Incoming{{Mute: true, Message: message.MQTT{
		Topic: a.bridge.stateTopic(a.remoteClientID()), Payload: []byte(state), QoS: 1, Retain: true,
	}}}
	err := s.session.Publish(packets)
	// A broker that shuts down stores nothing more. The bridge's next start publishes the state.
	if err = cmp.Or(err, packets[0].Err); err != nil && !errors.Is(err, context.Canceled) {
		a.b.Log.Warnf("%s cannot publish its state: %q", a.link, err)
	}
	s.notified = state
}

// notifyRemote publishes that the bridge is connected. The connection's will publishes that it is
// disconnected.
func (s *bridged) notifyRemote(c *connection) error {
	b := s.a.bridge
	if b.notifications != notifyBoth {
		return nil
	}
	p := wire.Publish{Topic: b.stateTopic(s.a.remoteClientID()), Payload: []byte(stateUp), QoS: min(c.qosMax, 1), Retain: b.retains && c.retains}
	if p.QoS > 0 {
		p.PacketID = s.session.NextPacketID()
		c.expect(p.PacketID)
	}
	c.mu.Lock()
	c.last = fmt.Sprintf("the notification to '%.200s'", p.Topic)
	c.mu.Unlock()
	return c.write(p.Append(nil, c.decoder.Version))
}

// undeliverableMax bounds the retained messages that a bridge remembers as undeliverable.
const undeliverableMax = 10_000

// giveUp stores an outgoing message in __undelivered. It remembers a retained message, because
// every new connection would otherwise store it again or fail on it.
func (s *bridged) giveUp(o *outgoing, f flaw) error {
	err := s.keep(messageOf(&o.Publish, o.topic), f)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && o.isRetained && len(s.undeliverable) < undeliverableMax {
		s.undeliverable[o.digest()] = true
	}
	return err
}

func (s *bridged) isKnownUndeliverable(o *outgoing) bool {
	if !o.isReplay {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.undeliverable) > 0 && s.undeliverable[o.digest()]
}

// digest identifies a message across deliveries of the session.
func (o *outgoing) digest() uint64 { return 31*xxhash.Sum64(o.topic) + xxhash.Sum64(o.Payload) }
