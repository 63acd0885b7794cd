package budget

import (
	"context"
	"errors"
	"sync"
)

// ErrShort means that a Reservation could not grow.
var ErrShort = errors.New("there is no room in the memory budget")

// Reservation is memory for work whose size is not known in advance, such as reading the log. The
// work never waits while it holds memory or locks: it fails with ErrShort, and is repeated after
// Await. A Reservation belongs to one goroutine at a time.
type Reservation struct {
	account Account
	copies  int // copies that the work makes of each byte
	used    int
	wanted  int // total size of the last rejected request
}

// Reservation returns an empty reservation for work that holds the given number of copies of what
// it reads.
func (b *Budget) Reservation(k Kind, copies int) *Reservation {
	if b == nil {
		return nil
	}
	return &Reservation{account: Account{budget: b, kind: k}, copies: copies}
}

// Admit grows the reservation to cover bytes, or returns ErrShort.
func (r *Reservation) Admit(bytes int) error {
	if r == nil {
		return nil
	}
	total := r.used + r.copies*bytes
	if total > r.account.held && !r.account.TrySet(total) {
		r.wanted = total
		return ErrShort
	}
	r.used = total
	return nil
}

// Return makes admitted bytes that were not needed available to the next Admit.
func (r *Reservation) Return(bytes int) {
	if r != nil {
		r.used -= r.copies * bytes
	}
}

// Restart makes all admitted bytes available again, and returns the size for the next read, which
// is at most usual.
func (r *Reservation) Restart(usual int) int {
	if r == nil {
		return usual
	}
	r.used = 0
	return max(r.account.Window(usual), min(usual, r.account.held/r.copies))
}

// Release gives all memory back to the budget.
func (r *Reservation) Release() {
	if r != nil {
		r.used = 0
		r.account.Set(0)
	}
}

// Await is called after ErrShort. It releases the reservation, and waits until it can reserve the
// total that was rejected.
func (r *Reservation) Await(ctx context.Context) error {
	r.Release()
	if !r.account.Await(r.wanted, ctx.Done()) {
		return ctx.Err()
	}
	return nil
}

var reservations = sync.Pool{New: func() any { return new(Reservation) }}

// Run calls work with a reservation, and again after each ErrShort once there is room. The
// reservation is pooled: work must not retain it, for example in a reused Buffer.
func (b *Budget) Run(ctx context.Context, k Kind, copies int, work func(*Reservation) error) error {
	if b == nil {
		return work(nil)
	}
	r := reservations.Get().(*Reservation)
	r.account.budget, r.account.kind, r.copies = b, k, copies
	defer reservations.Put(r)
	defer r.Release()
	for {
		if err := work(r); !errors.Is(err, ErrShort) {
			return err
		}
		if err := r.Await(ctx); err != nil {
			return err
		}
	}
}
