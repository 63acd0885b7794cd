package transaction

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

const (
	statePrefix  = "txn/i/"
	writePrefix  = "txn/w/"
	memberPrefix = "txn/m/"

	valueVersion = 1
	idMax        = 8 << 10
	// keyBytes is the approximate memory overhead of a key.
	keyBytes = 256
)

// nameOf returns the part of a key that stands for a transactional id.
func nameOf(namespace, id string) string { return string(stored.AppendText(nil, namespace)) + id }

func splitName(name string) (namespace, id string) {
	r := stored.Read(name, append([]byte{valueVersion}, name...), valueVersion)
	return r.Text(), string(r.Rest())
}

// outcome is how the last transaction of a producer has ended.
type outcome uint8

const (
	noOutcome outcome = iota // the producer has ended no transaction since Init
	committed
	aborted
	timedOut
)

// state is the stored state of a transactional ID: the version, and then each field as a varint.
type state struct {
	Session
	// previous is the session that the same producer had before this one. The producer may still use
	// it, if it has missed the response or its transaction has timed out.
	previous Session
	outcome  outcome
	aborting bool  // the open transaction is aborted, and its keys are not all removed yet
	timeout  int64 // ms
	updated  int64 // Unix ms
	serial   int64 // counts the writes, so that no two values are equal
}

func (s *state) encode() []byte {
	aborting := int64(0)
	if s.aborting {
		aborting = 1
	}
	b := []byte{valueVersion}
	for _, n := range [...]int64{
		s.ProducerID, int64(s.Epoch), s.previous.ProducerID, int64(s.previous.Epoch),
		int64(s.outcome), aborting, s.timeout, s.updated, s.serial,
	} {
		b = binary.AppendVarint(b, n)
	}
	return b
}

func decodeState(key string, value []byte) (state, error) {
	r := stored.Read(key, value, valueVersion)
	s := state{
		Session: Session{r.Varint(), int16(r.Varint())}, previous: Session{r.Varint(), int16(r.Varint())},
		outcome: outcome(r.Varint()), aborting: r.Varint() != 0, timeout: r.Varint(), updated: r.Varint(), serial: r.Varint(),
	}
	return s, r.End()
}

// bumped returns the state in the next epoch, which fences the current one.
func (s state) bumped() state {
	s.previous = s.Session
	s.Epoch++
	return s
}

// renew gives a state a new producer id if its epochs are used up. The last epoch is never
// assigned, so that a producer can always be fenced.
func (c *Coordinator) renew(ctx context.Context, s *state) (err error) {
	if s.Epoch == math.MaxInt16 {
		s.ProducerID, err = c.opts.Producers.NewID(ctx)
		s.Epoch = 0
	}
	return err
}

// entry is a transactional id as it was read.
type entry struct {
	name string
	state
	raw       []byte // the stored state; nil if the ID is unknown
	lastWrite []byte // nil unless a transaction is open
	started   int64  // when the open transaction began, in Unix ms
	restored  int64  // the value of restoredKey, or 0
}

func (e *entry) isOpen() bool { return e.lastWrite != nil }

// load reads the keys of a transactional id as of one point of the log.
func (c *Coordinator) load(name string) (*entry, error) {
	restored, err := c.readRestored()
	if err != nil {
		return nil, err
	}
	e, key := &entry{name: name, restored: restored}, statePrefix+name
	for e.raw, _ = c.store.Get(key); e.raw != nil; {
		e.lastWrite, _ = c.store.Get(writePrefix + name)
		again, _ := c.store.Get(key)
		if bytes.Equal(again, e.raw) {
			return e, e.decode()
		}
		e.raw, e.lastWrite = again, nil
	}
	return e, nil
}

func (e *entry) decode() (err error) {
	if e.state, err = decodeState(statePrefix+e.name, e.raw); err != nil || !e.isOpen() {
		return err
	}
	r := stored.Read(writePrefix+e.name, e.lastWrite, valueVersion)
	e.started, _ = r.Varint(), r.Uvarint()
	return r.End()
}

// noteWrite returns the operation that opens a transaction, or makes a racing commit retry. It has
// no condition, so a producer's writes to several nodes do not conflict with each other.
func (c *Coordinator) noteWrite(e *entry) logstore.Op {
	started := e.started
	if !e.isOpen() {
		started = c.now()
	}
	value := binary.AppendUvarint(binary.AppendVarint([]byte{valueVersion}, started), c.writes.Add(1))
	return logstore.Put(writePrefix+e.name, value)
}

// sameState returns a condition that holds while the producer and its transaction are unchanged.
func (e *entry) sameState() logstore.Condition {
	return logstore.KeyUnchanged(statePrefix+e.name, e.raw)
}

// unchanged is like sameState, but also fails after a write.
func (e *entry) unchanged() []logstore.Condition {
	return []logstore.Condition{e.sameState(), logstore.KeyUnchanged(writePrefix+e.name, e.lastWrite)}
}

func (c *Coordinator) put(e *entry, s state) logstore.Op {
	s.updated, s.serial = c.now(), e.serial+1
	return logstore.Put(statePrefix+e.name, s.encode())
}

// replace durably stores the state of an id that has no open transaction.
func (c *Coordinator) replace(ctx context.Context, e *entry, s state) (Session, error) {
	if err := c.renew(ctx, &s); err != nil {
		return NoSession, err
	}
	_, err := c.store.Commit(ctx, logstore.Txn{If: e.unchanged(), Do: []logstore.Op{c.put(e, s)}})
	return s.Session, err
}

// check returns nil if a session is the id's current one.
func (e *entry) check(s Session) error {
	switch {
	case e.lostToRestore(s):
		return ErrRestored
	case e.raw == nil || s.ProducerID != e.ProducerID && s != e.previous:
		return ErrUnknownID
	case s != e.Session:
		return ErrFenced
	}
	return nil
}
