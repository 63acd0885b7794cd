// Package budget limits the total memory that the broker holds on behalf of clients.
//
// Each user of memory has an Account. Amounts up to Small are always granted and not counted, so
// heartbeats, acknowledgements and small messages never wait or touch shared state. Larger amounts
// are granted in FIFO order while usage is below three quarters of the limit. Three rules prevent
// deadlock:
//
//   - Each Kind has a reserve that the other kinds cannot use up.
//   - An account that needs more memory before it can release any may exceed the limit. Only one
//     account can do so at a time.
//   - Sweep evicts stalled clients when others are waiting for their memory.
//
// The package uses no clock or goroutine. A nil *Budget is unlimited, as are its accounts and
// reservations. See docs/internals/decisions/0028-one-memory-budget.md for the rationale.
package budget

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Kind is a category of memory usage.
type Kind uint8

const (
	Incoming Kind = iota // requests, bodies and transactions that are not stored yet
	Outgoing             // deliveries and responses that are not written yet
	// Messages being copied within the log; never held while waiting for a client.
	Moving
	Scratch   // decoding buffers; never held while waiting for a client or for more memory
	ReadAhead // records that queues keep for their next delivery; optional
	Spare     // buffers that connections keep for reuse; optional
	Kinds     // the number of kinds
)

func (k Kind) String() string {
	return [Kinds]string{"incoming", "outgoing", "moving", "scratch", "read_ahead", "spare"}[k]
}

// Small is the accounting unit, and the most that an account can hold without being counted.
const Small = 64 << 10

// ForIncoming returns how much to reserve for published messages of the given size. Three copies
// exist before they reach the disk: the request, the records, and the log's write buffer.
func ForIncoming(bytes int) int {
	if bytes <= Small {
		return 0
	}
	return 3 * bytes
}

// Budget tracks one broker's memory. It is safe for concurrent use.
type Budget struct {
	limit int64
	tight [Kinds]atomic.Bool // the kind's budget is exhausted

	mu        sync.Mutex
	used      [Kinds]int64
	queues    [Kinds][]*waiter
	next      Kind // the kind whose waiters are served next
	overdraft overdraft
	holders   map[*Account]struct{} // accounts that hold memory and can be evicted
	pinned    map[*byte]int         // pin counts, keyed by each buffer's first byte
	clock     time.Duration         // the total elapsed time passed to Sweep
	waits     int64
	evictions int64
	state     state
}

// waiter is an account's pending request for memory.
type waiter struct {
	account *Account
	bytes   int
	since   time.Duration
	granted chan struct{}
}

// overdraft identifies the one account that may exceed the limit. The account must shrink back to
// base, its size when the overdraft began, before another account gets an overdraft.
type overdraft struct {
	account *Account
	base    int
	lasted  time.Duration // time spent waiting for the account's client
}

// New returns a budget with the given limit in bytes.
func New(limit int64) *Budget {
	return &Budget{limit: limit, holders: map[*Account]struct{}{}, pinned: map[*byte]int{}}
}

// IsTight reports whether more memory of this kind would be refused.
func (b *Budget) IsTight(k Kind) bool { return b != nil && b.tight[k].Load() }

// Window returns how many bytes a client may buffer. Under memory pressure, it reduces the usual
// amount so that two buffers fit in Small.
func (b *Budget) Window(k Kind, usual int) int {
	if b.IsTight(k) {
		return min(usual, Small/2)
	}
	return usual
}

// hasCapacity reports whether a request of kind k can be granted. It ignores the request's size, so
// that large requests never starve. The caller must hold b.mu, as for all unexported methods.
func (b *Budget) hasCapacity(k Kind) bool {
	switch reserve := b.limit / 32; {
	case b.used[k] < reserve:
		return true
	case k == ReadAhead && b.used[k] >= b.limit/4, k == Spare && b.used[k] >= b.limit/8:
		return false
	}
	return b.total()+b.stateExcess() < b.limit/4*3
}

// record updates an account's current usage.
func (b *Budget) record(a *Account, bytes int) {
	b.used[a.kind] += int64(bytes - a.held)
	a.held = bytes
	b.state.peak[1] = max(b.state.peak[1], b.total())
	switch {
	case a.evict == nil:
	case a.size() > 0:
		b.holders[a] = struct{}{}
	default:
		delete(b.holders, a)
		a.stalled = 0
	}
	if b.overdraft.account == a && bytes <= b.overdraft.base {
		b.overdraft = overdraft{}
		b.lend()
	}
}

// serve grants pending requests while memory is available, round-robin across kinds.
func (b *Budget) serve() {
	for k, passed := b.next, Kind(0); passed < Kinds; k = (k + 1) % Kinds {
		passed++
		if len(b.queues[k]) > 0 && b.hasCapacity(k) {
			b.grant(k, 0)
			b.next, passed = (k+1)%Kinds, 0
		}
	}
	for k := range Kinds {
		if tight := !b.hasCapacity(k); tight != b.tight[k].Load() {
			b.tight[k].Store(tight)
		}
	}
}

// lend gives an unused overdraft to the first waiter that already holds memory. Only Incoming
// accounts hold memory while waiting for more.
func (b *Budget) lend() {
	if b.overdraft.account != nil {
		return
	}
	for i, w := range b.queues[Incoming] {
		if w.account.held > 0 {
			b.overdraft = overdraft{account: w.account, base: w.account.held}
			b.grant(Incoming, i)
			return
		}
	}
}

func (b *Budget) grant(k Kind, i int) {
	w := b.queues[k][i]
	b.queues[k] = slices.Delete(b.queues[k], i, i+1)
	b.record(w.account, w.bytes)
	close(w.granted)
}

// Stats is a snapshot of a budget's statistics.
type Stats struct {
	Limit     int64
	Used      [Kinds]int64
	Waiting   int64 // requests currently waiting for memory
	Waits     int64 // total number of requests that had to wait
	Evictions int64

	State, StateLimit int64 // memory outside the accounts
	StateRefusals     int64
}

// Stats returns the current statistics.
func (b *Budget) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := Stats{Limit: b.limit, Used: b.used, Waits: b.waits, Evictions: b.evictions}
	f.State, f.StateLimit, f.StateRefusals = b.state.size(), b.state.limit, b.state.refusals
	for _, q := range b.queues {
		f.Waiting += int64(len(q))
	}
	return f
}
