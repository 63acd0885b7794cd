package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/logstore"
)

// No entry may stay in the replicated log's files for longer than logstore.Options.EraseAfter,
// because its records may have been deleted right after they were written. NATS keeps trimmed
// entries until enough newer ones follow, so a quiet cluster writes padding.

const (
	// paddingBytes is a padding proposal's size. A larger one could bypass the stream as a body.
	paddingBytes = quickMax - 1<<10
	// paddingProposals is enough padding to push out all older entries, even if a trim leaves
	// trimMin entries.
	paddingProposals = natsd.DisplacingBytes/paddingBytes + 2*trimMin
)

// erasure tracks the deadline for erasing entries from this node's replica files.
type erasure struct {
	after   time.Duration // 0 if there is no deadline, or NATS is external
	overdue atomic.Pointer[error]
}

// padsAt returns the age of the oldest entry at which a node writes padding. Followers wait longer,
// because the leader's padding usually serves them too.
func (e *erasure) padsAt(leads bool) time.Duration {
	if leads {
		return e.after / 4
	}
	return e.after / 8 * 3
}

// mustTrim reports whether an entry written at the given time is too old to keep for an offline
// member. The limit is half the deadline, because the entry's body may hard-link a segment whose
// records are up to a third of the deadline older.
func (e *erasure) mustTrim(written time.Time) bool {
	return e.after > 0 && !written.IsZero() && time.Since(written) > e.after/2
}

// ErasureOverdue is logstore.Store.ErasureOverdue for this node's copy of the replicated log.
func (n *Node) ErasureOverdue() error {
	if err := n.erasure.overdue.Load(); err != nil {
		return *err
	}
	return nil
}

// keepErased monitors the oldest entry in the embedded server's files, and writes padding to push
// it out before the erasure deadline.
func (n *Node) keepErased() {
	e := &n.erasure
	if e.after <= 0 {
		return
	}
	var padded time.Time
	n.every(min(max(e.after/32, time.Second), time.Minute), func() {
		var age time.Duration
		var err error
		if r := findReplica(n.o.Dir, n.s.identity); r != nil {
			age, err = r.OldestAge(time.Now())
		}
		if err == nil && age > e.after {
			err = fmt.Errorf("the replicated log's files still contain an entry that is %v old", age.Round(time.Second))
		}
		e.overdue.Store(&err)
		if age > e.padsAt(n.Leads()) && time.Since(padded) > e.after/8 && n.store.Available() == nil {
			n.pad()
			padded = time.Now()
		}
	})
}

// pad writes proposals that change nothing, until one fails. They go one at a time, so that
// clients do not wait behind them.
func (n *Node) pad() {
	key := make([]byte, paddingBytes)
	for range paddingProposals {
		if n.alarmMin.Load() > 0 {
			return // the remaining disk space is for deletions
		}
		rand.Read(key) // NATS compresses its Raft log; crypto/rand does not fail
		ctx, cancel := context.WithTimeout(n.ctx, stalledAfter)
		_, err := n.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{logstore.KeyAbsent(string(key))}})
		cancel()
		if err != nil {
			return
		}
	}
}
