package session

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// offer delivers an entry if the session's subscriptions match it, and moves the cursor past it. If
// the client has no capacity, it leaves the cursor at the entry and reports false. The caller holds
// s.mu, as for the other unexported methods in this file except land.
func (s *Session) offer(c *cursor, e *entry, now int64) bool {
	f := flight{location: location{c.feed.shard, e.offset}, name: c.feed.topic}
	wanted := s.wants(c, e, &f)
	c.busy = c.busy || wanted
	// A QoS 0 message below c.passed was either sent early or did not match at that time.
	missed := !wanted || f.qos == 0 && e.offset < max(c.resumed, c.passed)
	needed := s.isNeeded(c, e)
	if missed && needed {
		f.retain = true // this message is sent in place of a retained one that the walk skipped
		missed = !wanted && !s.applyMatched(e, &f)
	}
	switch {
	case missed:
	case f.qos == 0 && !needed && s.isTooOld(c, e):
		s.dropTooOld(f.name)
	case s.paused || len(s.walks) > 0 || s.holds(f.name) || !s.fits(f.qos) || c.awaitsOther(s):
		c.next = e.offset
		return false
	default:
		if needed {
			s.ahead.noteSent(e)
		}
		s.launch(&f, e, now)
	}
	c.next = e.offset + 1
	return true
}

// isTooOld reports whether an entry is so far behind that it is dropped if it has QoS 0.
func (s *Session) isTooOld(c *cursor, e *entry) bool {
	return !c.live && c.feed.done.Load()-e.offset > int64(s.v.opts.Limits.QoS0Backlog)
}

// fits reports whether the client has capacity for a message of this QoS.
func (s *Session) fits(qos uint8) bool {
	if qos == 0 && s.flights.queued.len() == 0 {
		return s.sink.HasCapacity()
	}
	return s.hasCapacity()
}

// launch assigns a packet identifier to an in-flight message, and sends or queues it.
//
// A QoS 2 message's identifier is saved first. If the message were sent with another identifier
// after a crash, the client would get it twice.
func (s *Session) launch(f *flight, e *entry, now int64) {
	s.flights.number(f)
	f.unsaved = f.qos == 2 && (s.persistent || f.claim != "")
	if f.qos == 2 {
		s.settle(f) // from now on, no other member of the shared subscription may get it (MQTT 5, 4.8.2)
	}
	if f.unsaved || s.paused || s.flights.queued.len() > 0 || f.qos > 0 && s.flights.len() >= s.window || s.isHeld(f) {
		s.enqueue(f)
		return
	}
	s.send(f, e, now)
}

// send sends an in-flight message. e is nil if the message was deleted from the log.
func (s *Session) send(f *flight, e *entry, now int64) {
	switch sent := e != nil && s.transmit(f, e, now); {
	case f.qos == 0:
		return
	case sent, e != nil && !f.checked && s.haltIfRevoked(): // the next connection sends it again
		s.flights.sent.push(f)
	case f.qos == 2 && f.dup:
		// The client may still hold the identifier, and would discard the next message that has it.
		f.released, s.releases = true, append(s.releases, f.packetID())
		s.flights.sent.push(f)
	default:
		s.settle(f)
	}
	s.noteChange()
}

func (s *Session) transmit(f *flight, e *entry, now int64) bool {
	if !f.checked && !s.mayTransmit(f, e) {
		return false
	}
	left, expired := e.lifeLeft(now)
	if expired && !f.dup {
		s.v.expired.Add(1)
		return false
	}
	d := Delivery{
		Message: &e.MQTT, SubscriptionIDs: f.subscriptions, Expiry: left,
		QoS: f.qos, Retain: f.retain, Dup: f.dup, IsReplay: f.retain && f.location == location{},
	}
	if f.qos > 0 {
		d.PacketID = f.packetID()
	}
	if !s.sink.Send(d) {
		s.dropOversized()
		return false
	}
	s.v.delivered.Add(1)
	if e.of != nil {
		e.of.CountSentByMQTT()
	}
	if (s.persistent || f.shared) && !f.dup {
		s.v.sent.add(f.location)
	}
	return true
}

// sendQueued reads and sends the first queued in-flight message.
func (s *Session) sendQueued() (err error) {
	f := s.flights.queued.all()[0]
	var e *entry
	if f.location == (location{}) {
		e, err = s.retainedAgain(&f)
	} else {
		s.unlocked(func() { e, err = s.v.entryAt(s.sourceOf(&f), f.offset) })
	}
	if partition.IsRemote(err) {
		remote, named := errors.AsType[*remoteTopicError](err)
		if !named {
			remote = &remoteTopicError{f.name, err}
		}
		s.hold(remote)
		return nil
	}
	if err == nil && !s.closed {
		if e == nil && f.location != (location{}) {
			s.lose(loss{f.name, 1, leftTheLog})
		}
		if e != nil && !f.checked && !s.mayTransmit(&f, e) {
			if undecided := s.undecidedHome(&f, e); undecided != nil {
				s.hold(undecided)
				return nil
			}
		}
		f = s.flights.queued.remove(0) // keepClaimed may have changed it
		s.send(&f, e, s.v.now())
	}
	return err
}

// settle schedules the removal of an in-flight message's claim, if it has one, for the next save.
func (s *Session) settle(f *flight) {
	if f.claim != "" {
		s.settled, f.claim = append(s.settled, f.claim), ""
	}
}

// Acknowledged handles a PUBACK. Call Wake after a series of acknowledgements of any kind.
func (s *Session) Acknowledged(packetID uint16) { s.land(packetID, 1, false) }

// Refused handles a PUBREC with an error code.
func (s *Session) Refused(packetID uint16) { s.land(packetID, 2, false) }

// Completed handles a PUBCOMP.
func (s *Session) Completed(packetID uint16) { s.land(packetID, 2, true) }

// land locks s.mu and completes an in-flight message. If the message is not in the given state, the
// connection ends instead, because the message would occupy its window slot forever.
func (s *Session) land(packetID uint16, qos uint8, released bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sent := &s.flights.sent
	switch i := sent.index(packetID); {
	case i < 0:
	case sent.all()[i].qos != qos || sent.all()[i].released != released:
		s.sink.Disconnect(ErrAckKind)
	default:
		f := sent.remove(i)
		s.settle(&f)
		s.noteChange()
	}
}

// Received handles a PUBREC, including a repeated one. A persistent session sends the PUBREL once
// the log records that the message must not be resent. The error is ErrUnknownID.
func (s *Session) Received(packetID uint16) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, sent := s.flights.sent.index(packetID), s.flights.sent.all()
	switch {
	case i < 0 && s.flights.isUnsent(packetID):
		// The message is about to be sent again, and the client will answer again.
	case i < 0:
		return ErrUnknownID
	case sent[i].qos != 2:
		s.sink.Disconnect(ErrAckKind)
	case sent[i].released && !slices.Contains(s.releases, packetID):
		s.sink.Release(packetID) // the client has repeated its PUBREC, which the log already records
	case sent[i].released && len(s.releases) >= 2*s.window:
		// One PUBREL, sent after the save, answers any number of repeated PUBRECs.
	case s.persistent || sent[i].released:
		sent[i].released, s.releases = true, append(s.releases, packetID)
	default:
		sent[i].released = true
		s.sink.Release(packetID)
	}
	return nil
}
