package session

import (
	"errors"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// progress is a persistent session's delivery position. Every message before a cursor is
// acknowledged or in flight.
type progress struct {
	cursors positions
	serial  uint64
	flights []flight
	walks   []walk
	formers []formerSubscription
}

func (p *progress) fields(c *codec) {
	p.cursors.fields(c)
	number(c, &p.serial)
	list(c, &p.flights, func(c *codec, f *flight) { f.fields(c) })
	list(c, &p.walks, func(c *codec, w *walk) {
		text(c, &w.filter)
		text(c, &w.from)
	})
	if c.reading && len(c.b) == 0 {
		return // an earlier release saved it
	}
	list(c, &p.formers, func(c *codec, f *formerSubscription) { f.fields(c) })
	for i := range p.flights {
		if f := &p.flights[i]; f.location == (location{}) {
			number(c, &f.stamp)
		}
	}
}

// snapshot returns the operations that save the session's progress. The caller holds s.mu.
func (s *Session) snapshot() (ops []logstore.Op) {
	for _, key := range s.settled {
		ops = append(ops, logstore.Remove(key))
	}
	if !s.savesProgress() || !s.loaded {
		return ops
	}
	s.dropPassedFormers()
	p := progress{serial: s.flights.serial, walks: s.walksToSave(), formers: s.formersToSave()}
	ops = append(ops, s.saveCursors(&p)...)
	p.flights = slices.DeleteFunc(slices.Concat(s.flights.sent.all(), s.flights.queued.all(), s.flights.aside.all()),
		func(f flight) bool { return f.qos == 0 || f.claim != "" })
	return append(ops, logstore.Put(s.id.key(progressPart), encode(&p)))
}

func (s *Session) savesProgress() bool { return s.persistent || s.reportsProgress }

// save writes the session's progress, together with other operations.
func (s *Session) save(wait logstore.Durability, also ...logstore.Op) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil // Close has saved
	}
	ops, settled := append(s.snapshot(), also...), len(s.settled)
	if len(ops) == 0 {
		return nil
	}
	var err error
	s.unlocked(func() { err = s.commit(logstore.Txn{Do: ops, Wait: wait}) })
	if err == nil {
		s.settled = slices.Delete(s.settled, 0, settled)
	}
	return err
}

// commit commits a transaction that has no conditions of its own, provided that this connection
// still owns the session.
func (s *Session) commit(txn logstore.Txn) error {
	txn.If = []logstore.Condition{s.owned}
	err := s.v.commit(txn)
	if errors.Is(err, logstore.ErrConflict) {
		return ErrTakenOver
	}
	if err != nil {
		s.departure.mayGainKeys.Store(true)
	}
	return err
}

// durability returns how durable a change of the session must be before the client is answered.
func (s *Session) durability() logstore.Durability {
	if s.persistent {
		return logstore.Durable
	}
	return logstore.Lazy
}

// saveFlights is the pump step that saves the waiting QoS 2 packets with one sync, so that they can
// be sent.
func (s *Session) saveFlights() (err error) {
	queued, releases := s.flights.queued.len(), len(s.releases)
	s.unlocked(func() { err = s.save(logstore.Durable) })
	if err != nil || s.closed {
		return err
	}
	for i := range queued {
		s.flights.queued.all()[i].unsaved = false
	}
	for _, id := range s.releases[:releases] {
		s.sink.Release(id)
	}
	s.releases = slices.Delete(s.releases, 0, releases)
	return nil
}

func (s *Session) saveSettled() (err error) {
	s.unlocked(func() { err = s.save(logstore.Relaxed) })
	return err
}

// noteChange marks the session for the next periodic save. The caller holds s.mu.
func (s *Session) noteChange() {
	if !s.changed {
		s.changed = true
		s.v.mu.Lock()
		s.v.unsaved[s] = struct{}{}
		s.v.mu.Unlock()
	}
}

// saveChanges is the periodic save. It limits the QoS 1 messages that are resent after a crash.
func (s *Session) saveChanges() {
	s.mu.Lock()
	s.changed = false
	s.flights.sent.shrink()
	s.flights.queued.shrink()
	leaving := s.isLeaving && s.loaded
	s.mu.Unlock()
	err := s.save(logstore.Relaxed)
	if err == nil && leaving {
		err = s.finishLeaving()
	}
	if err != nil {
		s.sink.Disconnect(err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeImpliedCursors()
}

// load reads a stored session that this connection now owns. present is the session present flag
// that the client gets.
func (s *Session) load(present bool) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rules, err = s.v.rules(); err != nil {
		return err
	}
	var p progress
	var chunked positions
	for part, raw := range s.v.under(s.id.key("")) {
		switch filter, isFilter := strings.CutPrefix(part, filterPart); {
		case isFilter:
			err = s.loadSubscription(filter, raw)
		case part == progressPart:
			err = decode(raw, &p)
		case strings.HasPrefix(part, chunkPart):
			err, s.hasChunks = decode(raw, &chunked), true
		case part == incomingPart:
			err = decode(raw, &s.incoming)
		}
		if err != nil {
			return err
		}
	}
	s.flights.serial, s.walks = p.serial, p.walks
	s.loadFormers(p.formers)
	for _, f := range p.flights {
		f.dup = present
		if f.released {
			s.flights.sent.push(&f)
			s.releases = append(s.releases, f.packetID())
		} else {
			s.flights.queued.push(&f)
		}
	}
	if s.hasChunks && len(p.cursors) == 0 {
		p.cursors = chunked
	}
	if err = s.openNamedCursors(p.cursors, true); err == nil && s.homes[anyHome] > 0 {
		err = s.resumeWildcards(p.cursors)
	}
	s.loaded = err == nil
	return err
}

func (s *Session) loadSubscription(filter string, raw []byte) error {
	sub, err := newSubscription(Subscription{Filter: filter})
	if err == nil {
		err = decode(raw, sub)
	}
	if err == nil && s.indexBytes > resumedBytes {
		err = s.admitState(sub)
	}
	if err == nil {
		s.add(sub)
		if sub.leaving != nil {
			s.noteLeaving()
		}
	}
	return err
}
