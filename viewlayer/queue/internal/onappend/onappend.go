// Package onappend tracks the credit that a node has registered with the log, and the messages that
// the log has dispatched against it. This corresponds to checkout and credit in RabbitMQ's quorum
// queues.
//
// The log stores a counter for each registered consumer (its registration) and the consumer's
// credit (its request); see logstore/assign.go. A transaction that appends messages also claims
// them for consumers with credit. The node reads these claims from the index topic and passes them
// to the consumer's Table.
//
// A registration's counters are cumulative since its creation:
//
//	got <= the log's count <= limit
//
// got is the number of messages that the queue has fetched from the table, and limit is the highest
// count ever requested. When they are equal, no claim for the registration is in flight and the log
// will create none.
//
// The package only builds transactions. It does not commit them, deliver messages or implement
// queue semantics.
package onappend

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// Node holds all registrations of a node's current epoch. C is the consumer type.
type Node[C any] struct {
	mu            sync.Mutex
	serial        uint64
	registrations map[uint64]*Registration[C]
	read          int64 // index records below this offset were received
}

// Receive passes a claim that the log dispatched to this node to its registration's table. It
// returns false if the registration was removed, in which case the claim has no holder. Records
// must arrive in offset order, and duplicates are ignored.
func (n *Node[C]) Receive(record int64, value []byte) (isExpected bool, err error) {
	registration, span, at, err := claims.ParseAssigned(value)
	if err != nil {
		return false, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if record < n.read {
		return true, nil
	}
	n.read = record + 1
	s := n.registrations[registration]
	if s == nil {
		return false, nil
	}
	s.table.inbox = append(s.table.inbox, Claim[C]{s, record, at, span})
	s.table.arrived(record)
	return true, nil
}

// Table holds a node's registrations for one queue. It is not safe for concurrent use.
type Table[C any] struct {
	node          *Node[C]
	store         *logstore.Store
	shard         logstore.Shard
	arrived       func(record int64)
	registrations []*Registration[C]
	inbox         []Claim[C] // guarded by node.mu
}

// NewTable returns a table without registrations. arrived is called for each assigned claim before
// Fetch can return it, and must not block.
func (n *Node[C]) NewTable(store *logstore.Store, shard logstore.Shard, arrived func(record int64)) *Table[C] {
	return &Table[C]{node: n, store: store, shard: shard, arrived: arrived}
}

// Registration is a consumer's registration for dispatch by the log.
type Registration[C any] struct {
	Consumer C

	table      *Table[C]
	id         uint64
	inLog      logstore.Registration
	template   []byte
	got, limit int64
	checked    int64 // the log's count at the last IsOverdue
}

// Claim is a claim that the log has made for a registration.
type Claim[C any] struct {
	Registration *Registration[C]
	Record       int64 // its offset in the index topic
	Time         int64 // Unix ms, by the clock of the node whose transaction assigned the messages
	claims.Span
}

// Add creates a registration for a consumer. The next Ask registers it in the log. holder comes
// from claims.Suffix.
func (t *Table[C]) Add(c C, name string, q claims.Subject, holder []byte) *Registration[C] {
	n := t.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.registrations == nil {
		n.registrations = map[uint64]*Registration[C]{}
	}
	n.serial++
	s := &Registration[C]{
		Consumer: c, table: t, id: n.serial, inLog: logstore.Registration{Shard: t.shard, Name: name},
		template: claims.Template(q, n.serial, holder),
	}
	n.registrations[s.id], t.registrations = s, append(t.registrations, s)
	return s
}

// Registrations returns the table's registrations. A nil table has none.
func (t *Table[C]) Registrations() []*Registration[C] {
	if t == nil {
		return nil
	}
	return slices.Clone(t.registrations)
}

// Expects reports whether any registration has requested more messages than it has fetched.
func (t *Table[C]) Expects() bool {
	return t != nil && slices.ContainsFunc(t.registrations, func(s *Registration[C]) bool { return s.got < s.limit })
}

// IsOverdue reports whether a claim that existed at the previous call is still not fetched. Another
// node may have revoked the claim before this node read it. Its credit then stays used up until
// Withdrawn is called. hasUnfetched reports whether the next call may find such a claim.
func (t *Table[C]) IsOverdue() (is, hasUnfetched bool) {
	for i := 0; t != nil && i < len(t.registrations); i++ {
		s := t.registrations[i]
		is = is || s.got < s.checked
		s.checked, _, _ = t.store.LookAt(s.inLog)
		hasUnfetched = hasUnfetched || s.got < s.checked
	}
	return is, hasUnfetched
}

// Fetch returns and clears the received claims, in offset order.
func (t *Table[C]) Fetch() []Claim[C] {
	if t == nil {
		return nil
	}
	t.node.mu.Lock()
	rs := t.inbox
	t.inbox = nil
	t.node.mu.Unlock()
	for _, r := range rs {
		r.Registration.got += r.End - r.First
	}
	return rs
}

// Spare returns a consumer's credit minus the messages that are dispatched but not yet fetched.
func (s *Registration[C]) Spare(credit int) int64 {
	count, _, _ := s.table.store.LookAt(s.inLog)
	return max(s.got+int64(credit)-count, 0)
}

// Stands reports whether the consumer has an active request in the log.
func (s *Registration[C]) Stands() bool {
	_, _, stands := s.table.store.LookAt(s.inLog)
	return stands
}

// Ask appends the operations, if needed, that store the registration and request messages for its
// credit. An active request is topped up once a third of it is used, or if messages are waiting.
// The outcome of the previous Ask must be known.
func (s *Registration[C]) Ask(ops []logstore.Op, credit int, messagesWait bool) []logstore.Op {
	count, isTaken, stands := s.table.store.LookAt(s.inLog)
	if !isTaken {
		ops = append(ops, s.inLog.Take())
	}
	limit := s.got + int64(credit)
	if limit <= count || stands && !messagesWait && 3*(s.limit-s.got) > 2*int64(credit) {
		return ops
	}
	s.limit = max(s.limit, limit)
	return append(ops, s.inLog.Request(limit, s.template))
}

// Withdrawal returns the operations that end all requests, and remove some registrations. The
// outcome of each Ask must be known.
func (t *Table[C]) Withdrawal(leaving []*Registration[C]) (ops []logstore.Op) {
	for _, s := range t.registrations {
		if _, isTaken, stands := t.store.LookAt(s.inLog); isTaken && slices.Contains(leaving, s) {
			ops = append(ops, s.inLog.Leave()...)
		} else if stands {
			ops = append(ops, s.inLog.Withdraw())
		}
	}
	return ops
}

// Withdrawn notes that the Withdrawal is committed, and that all claims before it were fetched. It
// reports whether claims were revoked before this node read them.
func (t *Table[C]) Withdrawn(left []*Registration[C]) (hasMissed bool) {
	for _, s := range t.registrations {
		if count, _, _ := t.store.LookAt(s.inLog); count > s.got {
			s.got, hasMissed = count, true
		}
		s.limit = s.got
	}
	t.registrations = slices.DeleteFunc(t.registrations, func(s *Registration[C]) bool { return slices.Contains(left, s) })
	t.node.mu.Lock()
	defer t.node.mu.Unlock()
	for _, s := range left {
		delete(t.node.registrations, s.id)
	}
	return hasMissed
}
