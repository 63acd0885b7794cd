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

// With logstore.Options.EraseAfter, no entry may stay in the replicated log's files for that long,
// because its records may have been deleted at once. NATS keeps trimmed entries until enough newer
// ones follow, so a quiet cluster writes padding.

const (
	// paddingBytes is the size of one proposal of padding. Larger ones could travel as bodies.
	paddingBytes = quickMax - 1<<10
	// paddingProposals displace all older entries, although a trim may leave trimMin entries.
	paddingProposals = natsd.DisplacingBytes/paddingBytes + 2*trimMin
)

// erasure is a node's deadline for the entries in its files.
type erasure struct {
	after   time.Duration // 0: none, or the NATS servers are external
	overdue atomic.Pointer[error]
}

// padsAt returns the age of the oldest entry at which a node writes padding. Other nodes than the
// leader wait longer, because the leader's padding usually serves them too.
func (e *erasure) padsAt(leads bool) time.Duration {
	if leads {
		return e.after / 4
	}
	return e.after / 8 * 3
}

// mustTrim reports whether an entry from that time is too old to be kept for an offline member. The
// entry's body can hold a link to a segment with records that are older by a third of the deadline.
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

// keepErased watches the age of the oldest entry in the embedded server's files.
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
