// Package budget bounds the memory that all clients together make the broker hold.
//
// Each holder of memory has an Account. Amounts up to Small are neither counted nor refused, so
// heartbeats, acknowledgements and small messages never wait and touch no shared state. Larger
// amounts are granted in the order of their arrival while less than three quarters of the limit is
// in use. Three rules keep that from becoming a deadlock:
//
//   - Each Kind has a reserve that the other kinds cannot use up.
//   - One account at a time that needs more before it can release anything may overdraw.
//   - Sweep evicts stalled clients whose memory others wait for.
//
// The package has no clock and no goroutine. A nil *Budget, and the accounts and reservations that
// it returns, grant everything. docs/decisions/0028-one-memory-budget.md has the reasons.
package budget

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Kind is what memory is used for.
type Kind uint8

const (
	Incoming  Kind = iota // requests, bodies and transactions that are not stored yet
	Outgoing              // deliveries and answers that are not written yet
	Moving                // messages that are being copied within the log; its holders wait for no client
	Scratch               // decoding; its holders wait neither for clients nor for more memory
	ReadAhead             // records that queues keep for their next delivery; optional
	Spare                 // buffers that connections keep for reuse; optional
	Kinds                 // the number of kinds
)

func (k Kind) String() string {
	return [Kinds]string{"incoming", "outgoing", "moving", "scratch", "read_ahead", "spare"}[k]
}

// Small is the most that an account holds without being counted, and the unit of counting.
const Small = 64 << 10

// ForIncoming returns what to reserve for published messages of so many bytes. They are in memory
// three times on their way to the disk: as they arrived, as records, and in the log's write buffer.
func ForIncoming(bytes int) int {
	if bytes <= Small {
		return 0
	}
	return 3 * bytes
}

// Budget is the memory of one broker. Its methods may be called from any goroutine.
type Budget struct {
	limit int64
	tight [Kinds]atomic.Bool // the kind has no room

	mu        sync.Mutex
	used      [Kinds]int64
	queues    [Kinds][]*waiter
	next      Kind // whose queue is served next
	overdraft overdraft
	holders   map[*Account]struct{} // accounts that hold memory and can be evicted
	pinned    map[*byte]int         // the number of pins, by the first byte
	clock     time.Duration         // the sum of what Sweep was told
	waits     int64
	evictions int64
	state     state
}

// waiter is an account that waits until it may hold so many bytes.
type waiter struct {
	account *Account
	bytes   int
	since   time.Duration
	granted chan struct{}
}

// overdraft names the account that may grow although there is no room. The overdraft ends when the
// account is back at its base, so successive overdrafts do not add up.
type overdraft struct {
	account *Account
	base    int
	lasted  time.Duration // while the broker waited for the account's client
}

// New returns a budget of so many bytes.
func New(limit int64) *Budget {
	return &Budget{limit: limit, holders: map[*Account]struct{}{}, pinned: map[*byte]int{}}
}

// IsTight reports whether more memory of this kind would be refused.
func (b *Budget) IsTight(k Kind) bool { return b != nil && b.tight[k].Load() }

// Window returns how many bytes a client may buffer: the usual amount, or while memory is tight so
// few that two such buffers are Small.
func (b *Budget) Window(k Kind, usual int) int {
	if b.IsTight(k) {
		return min(usual, Small/2)
	}
	return usual
}

// hasRoom does not ask how much is wanted, so a large request is never passed over and a request
// above the limit is served too. The caller holds b.mu, as for the other unexported methods.
func (b *Budget) hasRoom(k Kind) bool {
	switch reserve := b.limit / 32; {
	case b.used[k] < reserve:
		return true
	case k == ReadAhead && b.used[k] >= b.limit/4, k == Spare && b.used[k] >= b.limit/8:
		return false
	}
	return b.total()+b.stateExcess() < b.limit/4*3
}

// record notes what an account holds now.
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

// serve grants what there is room for. The kinds take turns.
func (b *Budget) serve() {
	for k, passed := b.next, Kind(0); passed < Kinds; k = (k + 1) % Kinds {
		passed++
		if len(b.queues[k]) > 0 && b.hasRoom(k) {
			b.grant(k, 0)
			b.next, passed = (k+1)%Kinds, 0
		}
	}
	for k := range Kinds {
		if tight := !b.hasRoom(k); tight != b.tight[k].Load() {
			b.tight[k].Store(tight)
		}
	}
}

// lend gives the overdraft, if it is free, to the first waiter that holds memory. Only incoming
// memory is held while its owner waits for more.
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

// Figures describe a budget at one moment.
type Figures struct {
	Limit     int64
	Used      [Kinds]int64
	Waiting   int64 // requests for memory, now
	Waits     int64 // requests that had to wait, since the start
	Evictions int64

	State, StateLimit int64 // memory outside the accounts
	StateRefusals     int64
}

// Figures returns the budget's figures.
func (b *Budget) Figures() Figures {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := Figures{Limit: b.limit, Used: b.used, Waits: b.waits, Evictions: b.evictions}
	f.State, f.StateLimit, f.StateRefusals = b.state.size(), b.state.limit, b.state.refusals
	for _, q := range b.queues {
		f.Waiting += int64(len(q))
	}
	return f
}
