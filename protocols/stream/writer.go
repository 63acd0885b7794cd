package stream

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	pieceBytes = 256 << 10 // written at a time: the peer must take this much within the patience, and the count of what waits is that exact
	keepBytes  = 4 << 20   // a buffer up to this size is kept for the next who writes
)

// ErrWriterClosed is what Await returns once the writer is closed.
var ErrWriterClosed = errors.New("the writer is closed")

// bufferPool holds write buffers, so that only connections with something to say have one.
var bufferPool = sync.Pool{New: func() any { b := make([]byte, 0, calmBytes); return &b }}

// Writer gathers what goroutines append and writes it to a connection from a goroutine of its own.
// Any goroutine may use it.
type Writer struct {
	conn     net.Conn
	limit    int
	deadline writeDeadline
	drained  func()
	done     chan struct{}
	lazy     bool // the goroutine ends whenever nothing waits

	mu       sync.Mutex
	work     sync.Cond // the writing goroutine waits here for something to do
	room     sync.Cond // Await waits here
	buf      *[]byte   // gathered; nil: nothing is
	inserts  []insert  // into buf
	inserted int       // their bytes
	flying   int       // bytes in the connection's hands
	wanted   bool      // somebody was told that there is no room
	ceiling  int       // Await blocks when more bytes wait; 0 until Await finds the limit exceeded
	resting  bool      // a lazy writer has no goroutine now
	closing  bool
	err      error // why nothing is written any more

	account   *budget.Account // of the buffers and the inserts; nil: they are not counted
	flyingCap int             // capacity of the buffer that is being written
}

// NewWriter returns a writer whose limit, in bytes, is what Room and Await measure by, and starts
// its goroutine, which ends with Close. A peer that takes less than pieceBytes within patience, and
// is not Alive, is given up: the connection is closed and what waits is dropped. drained, if not
// nil, is called from that goroutine when at most half of limit waits and somebody was refused
// since; it must not block.
func NewWriter(conn net.Conn, limit int, patience time.Duration, drained func()) *Writer {
	w := NewLazyWriter(conn, limit, patience, drained)
	w.lazy = false
	w.start()
	return w
}

// NewLazyWriter is NewWriter for a connection that is mostly idle: the goroutine, and its stack,
// exist only while something waits.
func NewLazyWriter(conn net.Conn, limit int, patience time.Duration, drained func()) *Writer {
	w := &Writer{conn: conn, limit: limit, deadline: writeDeadline{conn: conn, patience: patience}, drained: drained, done: make(chan struct{})}
	w.work.L, w.room.L = &w.mu, &w.mu
	w.lazy, w.resting = true, true
	return w
}

// Charge makes the writer count its memory in an account, and offer less Room while memory is
// tight. It is called before the first write.
func (w *Writer) Charge(a *budget.Account) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.account = a
}

// count updates the account. The lock is held.
func (w *Writer) count() {
	held := w.flyingCap
	if w.buf != nil && len(*w.buf) > 0 {
		held += cap(*w.buf)
	}
	w.account.Set(held)
}

// start starts the goroutine of a writer that has none.
func (w *Writer) start() {
	if w.resting {
		w.resting = false
		go w.run()
	}
}

// Begin locks the writer and returns the buffer to append to. End must follow at once.
func (w *Writer) Begin() []byte {
	w.mu.Lock()
	if w.buf == nil {
		w.buf = bufferPool.Get().(*[]byte)
	}
	return *w.buf
}

// End unlocks the writer and hands over what was appended since Begin. b is Begin's buffer,
// possibly moved by append. After an error, or Close, it is dropped.
func (w *Writer) End(b []byte) {
	if w.err != nil || w.closing {
		b = b[:len(*w.buf)]
	}
	*w.buf = b
	w.count()
	wake := len(b) > 0 && w.flying == 0
	if wake {
		w.start()
	} else if w.lazy && len(b) == 0 {
		bufferPool.Put(w.buf)
		w.buf = nil
	}
	w.mu.Unlock()
	if wake {
		w.work.Signal()
	}
}

// insert is bytes that are written at a position of the buffer without being copied into it.
type insert struct {
	at    int
	bytes []byte
}

// EndWith is End for a buffer that is not empty, followed by bytes that never change. These are not
// copied, so many writers can wait with one large message.
func (w *Writer) EndWith(b, constant []byte) {
	if w.err == nil && !w.closing {
		w.inserts, w.inserted = append(w.inserts, insert{len(b), constant}), w.inserted+len(constant)
		w.account.Pin(constant)
	}
	w.End(b)
}

// Write appends p.
func (w *Writer) Write(p []byte) {
	w.End(append(w.Begin(), p...))
}

// waiting is what was handed over and not yet taken by the connection. The lock is held.
func (w *Writer) waiting() int {
	if w.buf == nil {
		return w.flying
	}
	return w.flying + len(*w.buf) + w.inserted
}

// Waiting returns how many bytes wait for the peer.
func (w *Writer) Waiting() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.waiting()
}

// Room returns how many bytes are left up to the limit. If there is no room, drained will be
// called.
func (w *Writer) Room() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	left := w.account.Window(w.limit) - w.waiting()
	if left <= 0 || w.err != nil {
		w.wanted = true
		return 0
	}
	return left
}

// Alive records a sign of life from the peer. The peer is not given up for the longer of d and the
// writer's patience from now, even if it takes nothing. Close cuts that time to the patience.
func (w *Writer) Alive(d time.Duration) {
	w.deadline.set(&w.deadline.alive, time.Now().Add(max(d, w.deadline.patience)))
}

// Await blocks while answers pile up, until half of limit waits. It returns the error that ended
// the writing, or ErrWriterClosed.
//
// Deliveries alone can exceed the limit, and a caller that blocks hears no signs of life. So Await
// blocks only when another limit of bytes was added since it first found the limit exceeded.
func (w *Writer) Await() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ceiling == 0 && w.waiting() > w.limit {
		w.ceiling = w.waiting() + w.limit
	}
	if w.ceiling > 0 && w.waiting() > w.ceiling {
		for w.err == nil && !w.closing && w.waiting() > w.limit/2 {
			w.room.Wait()
		}
	}
	if w.err == nil && w.closing {
		return ErrWriterClosed
	}
	return w.err
}

// Err returns why nothing is written any more, or nil.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Close takes nothing more, and returns when what was handed over is written or the peer was given
// up. The connection stays open if all went well.
func (w *Writer) Close() error {
	w.deadline.windDown()
	w.mu.Lock()
	w.closing = true
	w.start()
	w.mu.Unlock()
	w.work.Signal()
	w.room.Broadcast()
	<-w.done
	return w.Err()
}

func (w *Writer) run() {
	w.mu.Lock()
	for w.err == nil {
		if w.buf == nil || len(*w.buf) == 0 {
			if w.closing {
				break
			}
			if w.lazy {
				w.resting = true
				w.mu.Unlock()
				return
			}
			w.work.Wait()
			continue
		}
		out, inserts, from := w.buf, w.inserts, 0
		w.buf, w.flying, w.inserts, w.inserted = nil, w.waiting(), nil, 0
		w.flyingCap = cap(*out)
		for i, in := range inserts {
			w.flush((*out)[from:in.at])
			w.flush(in.bytes)
			w.account.Unpin(in.bytes)
			from, inserts[i] = in.at, insert{}
		}
		w.flush((*out)[from:])
		w.flyingCap = 0
		w.count()
		if cap(*out) <= w.account.Window(keepBytes) {
			*out = (*out)[:0]
			bufferPool.Put(out)
		}
	}
	for _, in := range w.inserts {
		w.account.Unpin(in.bytes)
	}
	w.buf, w.flying, w.inserts, w.inserted = nil, 0, nil, 0
	w.count()
	w.mu.Unlock()
	w.room.Broadcast()
	close(w.done)
}

// flush writes b. The lock is held before and after, and not while it writes.
func (w *Writer) flush(b []byte) {
	for len(b) > 0 && w.err == nil {
		n := min(len(b), pieceBytes)
		w.mu.Unlock()
		w.account.BeginIO()
		err := w.deadline.write(b[:n])
		w.account.EndIO(n)
		if err != nil {
			w.conn.Close()
		}
		w.mu.Lock()
		b = b[n:]
		w.flying -= n
		if err != nil {
			w.err = err
		}
		if w.waiting() <= w.limit {
			w.ceiling = 0
		}
		if w.waiting() > w.limit/2 && w.err == nil {
			continue
		}
		w.room.Broadcast()
		if w.wanted && w.drained != nil {
			w.wanted = false
			w.mu.Unlock()
			w.drained()
			w.mu.Lock()
		}
	}
}
