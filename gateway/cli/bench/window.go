package bench

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// window holds the messages that a producer has sent and that have no answer yet. One goroutine
// sends, and another settles. The newest message is less than the window's length ahead of the
// oldest unsettled one.
type window struct {
	at   []atomic.Int64 // ring buffer of send times plus 1, indexed by message number; 0 means settled
	sent atomic.Uint64  // all messages below this number have been sent
	low  atomic.Uint64  // all messages below this number are settled
	wake chan struct{}  // signalled when low advances
}

func newWindow(length int) *window {
	return &window{at: make([]atomic.Int64, length), wake: make(chan struct{}, 1)}
}

// capacity waits until messages may be sent, and returns how many. It returns 0 when ctx ends.
func (w *window) capacity(ctx context.Context) int {
	for {
		if n := len(w.at) - int(w.sent.Load()-w.low.Load()); n > 0 {
			return n
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return 0
		}
	}
}

// send notes that the next message is about to be sent.
func (w *window) send(at time.Duration) {
	n := w.sent.Load()
	w.at[n%uint64(len(w.at))].Store(int64(at) + 1)
	w.sent.Store(n + 1)
}

// settle records that message n is settled, and returns its send time. It returns false if the
// message was not sent or is already settled.
func (w *window) settle(n uint64) (at time.Duration, ok bool) {
	if n < w.low.Load() || n >= w.sent.Load() {
		return 0, false
	}
	v := w.at[n%uint64(len(w.at))].Swap(0)
	return time.Duration(v - 1), v != 0
}

// advance moves the window past the settled messages, and wakes the sender.
func (w *window) advance() {
	low, sent := w.low.Load(), w.sent.Load()
	for low < sent && w.at[low%uint64(len(w.at))].Load() == 0 {
		low++
	}
	w.low.Store(low)
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// drain waits until all messages are settled. It returns false if ctx ends, or after patience
// without progress.
func (w *window) drain(ctx context.Context, patience time.Duration) bool {
	limit := time.NewTimer(patience)
	defer limit.Stop()
	for w.low.Load() < w.sent.Load() {
		select {
		case <-w.wake:
			limit.Reset(patience)
		case <-limit.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// duplex is a producer that writes its messages and reads the broker's answers concurrently.
type duplex interface {
	write(context.Context) error
	read() error
	close()
}

// publish runs p until all its messages are answered. It then calls end, which must end p's read.
func (w *window) publish(ctx context.Context, p duplex, patience time.Duration, end func() error) error {
	read := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		read <- p.read()
	}()
	err := p.write(ctx)
	if err == nil && !w.drain(ctx, patience) {
		err = errors.New("the broker did not acknowledge all messages")
	}
	if err == nil {
		err = end()
	}
	if err != nil {
		p.close()
	}
	if readErr := <-read; readErr != nil && !errors.Is(readErr, net.ErrClosed) {
		return readErr // the broker's reason explains a failed write
	}
	return err
}
