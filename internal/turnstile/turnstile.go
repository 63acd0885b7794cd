// Package turnstile keeps busy publishers from filling Go's run queues.
//
// A publisher with a backlog in its socket is always runnable, and Go preempts it only after 10 ms.
// With a hundred such publishers on two cores, other goroutines wait half a second at every
// handshake step and every handover of the log's lock.
//
// Each publisher therefore tracks its work, and passes through a Turnstile after a time slice, or
// turn, of about 0.2 ms. It continues only after the goroutines that were already runnable have
// run. Meanwhile, other busy publishers are parked in FIFO order. A publisher holds no resource
// during its turn, so it may block, and no CPU is idle while a publisher waits here.
package turnstile

import "runtime"

// Effort is the work since the turn began, in units of about 100 ns. Counting is cheaper than
// reading the clock for each message.
type Effort int

const (
	// Copy is the work for one queue of a message, or for one record of a Kafka batch.
	Copy Effort = 1
	// Selector is the work of trying one selector.
	Selector Effort = 2
	// Message is the work of decoding, converting and gathering a small message.
	Message Effort = 4
	// Turn is the work after which a publisher yields.
	Turn Effort = 2048
)

// Bytes returns the work of copying this many bytes.
func Bytes(n int) Effort { return Effort(n / 256) }

// Turnstile is shared by the publishers of one node.
type Turnstile struct {
	lanes chan struct{} // has a token for each publisher in the run queues
	yield func()
}

// New returns a turnstile with one lane, plus one for every four cores.
func New() *Turnstile {
	return &Turnstile{lanes: make(chan struct{}, runtime.GOMAXPROCS(0)/4+1), yield: runtime.Gosched}
}

// Pass yields if the effort has exhausted the current turn.
func (t *Turnstile) Pass(spent *Effort) {
	if *spent >= Turn {
		*spent = 0
		t.GiveWay()
	}
}

// GiveWay returns once every publisher that is waiting now has begun its turn.
func (t *Turnstile) GiveWay() {
	t.lanes <- struct{}{}
	t.yield()
	<-t.lanes
}
