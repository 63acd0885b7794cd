package links

import (
	"slices"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// With persistent sessions at both ends and a single remote, the bridge passes each step of QoS 2
// to its session, which saves it. A message then arrives exactly once, even across a crash.
//
// Otherwise the next connection may not continue the exchange, and Mosquitto publishes a message
// only at its PUBREL. The bridge then keeps each message until PUBCOMP, and may repeat it.

// inFlightQoS2Max is Mosquitto's default limit. It drops further QoS 2 messages, and MQTT 3.1.1
// cannot report that.
const inFlightQoS2Max = 20

func (b *bridge) sendsQoS2() bool {
	return slices.ContainsFunc(b.out, func(r rule) bool { return r.qos == 2 })
}

func (a *attempt) sendsExactlyOnce() bool {
	return a.bridge.sendsQoS2() && !a.bridge.isClean && !a.bridge.isLocalClean && len(a.to.uris) == 1
}

// keepsRemoteSession reports whether the remote must remember the bridge between connections.
func (a *attempt) keepsRemoteSession() bool {
	return len(a.bridge.in) > 0 && !a.bridge.isClean || a.sendsExactlyOnce()
}

// mayHoldStaleIDs reports whether the remote may wait for a PUBREL that the local session does not
// know of, such as one from the Mosquitto that ran this bridge before. The remote would drop a new
// message with that id as a duplicate, so the bridge releases each id before it uses it.
func (s *bridged) mayHoldStaleIDs(c *connection) bool {
	return c.isResumed && (!s.isExactlyOnce || s.a.bridge.clientID != "")
}

// resumeQoS2 continues the unfinished exchanges on a new connection.
func (s *bridged) resumeQoS2(c *connection) error {
	s.calling.Lock()
	defer s.calling.Unlock()
	for _, id := range s.session.Uncompleted() {
		c.expect(id)
		if err := s.session.Received(id); err != nil { // the session repeats its PUBREL
			return err
		}
	}
	if c.isResumed && (c.index == s.lastIndex || len(s.a.to.uris) == 1) {
		return nil
	}
	return s.session.ReleaseAll()
}

// Release implements session.Sink.
func (s *bridged) Release(id uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.releases, id) {
		s.releases = append(s.releases, id)
	}
	signal(s.arrived)
}

func (s *bridged) sendReleases(c *connection) error {
	s.mu.Lock()
	ids := s.releases
	s.releases = nil
	s.mu.Unlock()
	if len(ids) == 0 {
		return nil
	}
	var packets []byte
	for _, id := range ids {
		c.expect(id)
		packets = c.appendAck(packets, wire.PUBREL, id)
	}
	return c.write(packets)
}

// complete handles an acknowledgement that belongs to no message in c.sent.
func (s *bridged) complete(c *connection, kind wire.Type, id uint16) {
	if kind == wire.PUBREC {
		return // a duplicate; the PUBREL is already queued or sent
	}
	c.mu.Lock()
	isPending := c.pending[id]
	delete(c.pending, id)
	c.mu.Unlock()
	if isPending && kind == wire.PUBCOMP {
		s.calling.Lock()
		defer s.calling.Unlock()
		s.session.Completed(id)
		s.session.Wake()
	}
}

// expect reserves a slot in the window until the remote has acknowledged an id.
func (c *connection) expect(id uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[id] = true
}

func (c *connection) appendAck(b []byte, kind wire.Type, id uint16) []byte {
	return (&wire.Ack{Type: kind, PacketID: id}).Append(b, c.decoder.Version)
}
