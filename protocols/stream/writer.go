package stream

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	pieceBytes = 256 << 10 // size of one write; the peer must read this much within the timeout, and Waiting has this granularity
	keepBytes  = 4 << 20   // a buffer up to this size is returned to the pool
)

// ErrWriterClosed is what Await returns once the writer is closed.
var ErrWriterClosed = errors.New("the writer is closed")

// bufferPool holds write buffers, so that only connections with pending output have one.
var bufferPool = sync.Pool{New: func() any { b := make([]byte, 0, calmBytes); return &b }}

// Writer buffers the output of any number of goroutines, and writes it to a connection from its own
// goroutine. It is safe for concurrent use.
type Writer struct {
	conn     net.Conn
	limit    int
	deadline writeDeadline
	drained  func()
	done     chan struct{}
	lazy     bool // the goroutine exits whenever no output is pending

	mu       sync.Mutex
	work     sync.Cond // the writing goroutine waits here for output
	capacity sync.Cond // Await waits here
	buf      *[]byte   // the pending output; nil if there is none
	inserts  []insert  // the uncopied parts that are inserted into buf
	inserted int       // total size of the inserts
	flying   int       // bytes that are being written
	wanted   bool      // a caller was told that there is no room
	ceiling  int       // Await blocks when more bytes wait; 0 until Await finds the limit exceeded
	resting  bool      // a lazy writer currently has no goroutine
	closing  bool
	err      error // why nothing is written any more

	account   *budget.Account // counts the buffers and the inserts; nil if they are not counted
	flyingCap int             // capacity of the buffer that is being written
}

// NewWriter returns a writer and starts its goroutine, which ends with Close. limit is the size in
// bytes that FreeSpace and Await compare with. If the peer reads less than pieceBytes within
// patience, and is not Alive, the connection is closed and the pending output is dropped. If
// drained is not nil, the goroutine calls it when a caller was refused and at most half of limit is
// pending. It must not block.
func NewWriter(conn net.Conn, limit int, patience time.Duration, drained func()) *Writer {
	w := NewLazyWriter(conn, limit, patience, drained)
	w.lazy = false
	w.start()
	return w
}

// NewLazyWriter is like NewWriter, for a connection that is mostly idle. The goroutine, and its
// stack, exist only while output is pending.
func NewLazyWriter(conn net.Conn, limit int, patience time.Duration, drained func()) *Writer {
	w := &Writer{conn: conn, limit: limit, deadline: writeDeadline{conn: conn, patience: patience}, drained: drained, done: make(chan struct{})}
	w.work.L, w.capacity.L = &w.mu, &w.mu
	w.lazy, w.resting = true, true
	return w
}

// Charge makes the writer count its memory in an account, and offer less FreeSpace while memory is
// tight. Call it before the first write.
func (w *Writer) Charge(a *budget.Account) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.account = a
}

// count updates the account. The caller holds the lock.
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

// BeginFor is like Begin, and makes room for n more bytes.
func (w *Writer) BeginFor(n int) []byte {
	b := w.Begin()
	if n += len(b); n > cap(b) {
		b = budget.Regrow(b, n)
		*w.buf = b
	}
	return b
}

// End unlocks the writer, and queues what was appended since Begin. b is Begin's buffer, possibly
// reallocated by append. After an error or Close, the output is dropped.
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

// insert holds bytes that are written at a position in the buffer without being copied into it.
type insert struct {
	at      int
	bytes   []byte
	isSpare bool // the writer recycles the bytes
}

// EndWith is like End, for a non-empty buffer that is followed by immutable bytes. Those bytes are
// not copied, so many writers can share one large message.
func (w *Writer) EndWith(b, constant []byte) { w.endWith(b, insert{len(b), constant, false}) }

// EndWithSpare is like EndWith, but takes over a buffer from budget.SpareBuffer, and recycles it.
func (w *Writer) EndWithSpare(b, spare []byte) { w.endWith(b, insert{len(b), spare, true}) }

func (w *Writer) endWith(b []byte, in insert) {
	if w.err == nil && !w.closing {
		w.inserts, w.inserted = append(w.inserts, in), w.inserted+len(in.bytes)
		w.account.Pin(in.bytes)
	}
	w.End(b)
}

// Write appends p.
func (w *Writer) Write(p []byte) {
	w.End(append(w.Begin(), p...))
}

// waiting returns the queued bytes that are not written yet. The caller holds the lock.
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

// FreeSpace returns how many bytes are left up to the limit. If there is no room, drained will be
// called.
func (w *Writer) FreeSpace() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	left := w.account.Window(w.limit) - w.waiting()
	if left <= 0 || w.err != nil {
		w.wanted = true
		return 0
	}
	return left
}

// Alive records a sign of life from the peer. The peer is not timed out for the longer of d and the
// writer's patience, even if it reads nothing. Close shortens that time to the patience.
func (w *Writer) Alive(d time.Duration) {
	w.deadline.set(&w.deadline.alive, time.Now().Add(max(d, w.deadline.patience)))
}

// Await blocks while the output is backed up, until at most half of limit is pending. It returns
// the error that stopped the writer, or ErrWriterClosed.
//
// Deliveries alone can exceed the limit, and a blocked caller would miss the peer's heartbeats.
// Await therefore blocks only when another limit of bytes was added since it first found the limit
// exceeded.
func (w *Writer) Await() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ceiling == 0 && w.waiting() > w.limit {
		w.ceiling = w.waiting() + w.limit
	}
	if w.ceiling > 0 && w.waiting() > w.ceiling {
		for w.err == nil && !w.closing && w.waiting() > w.limit/2 {
			w.capacity.Wait()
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

// Close stops accepting output, and waits until the pending output is written or the peer has timed
// out. The connection stays open unless the write failed.
func (w *Writer) Close() error {
	w.deadline.windDown()
	w.mu.Lock()
	w.closing = true
	w.start()
	w.mu.Unlock()
	w.work.Signal()
	w.capacity.Broadcast()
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
			if in.isSpare {
				budget.Recycle(in.bytes)
			}
			from, inserts[i] = in.at, insert{}
		}
		w.flush((*out)[from:])
		w.flyingCap = 0
		w.count()
		if cap(*out) <= w.account.Window(keepBytes) {
			*out = (*out)[:0]
			bufferPool.Put(out)
		} else if cap(*out) > keepBytes {
			budget.Recycle(*out)
		}
	}
	for _, in := range w.inserts {
		w.account.Unpin(in.bytes)
	}
	w.buf, w.flying, w.inserts, w.inserted = nil, 0, nil, 0
	w.count()
	w.mu.Unlock()
	w.capacity.Broadcast()
	close(w.done)
}

// flush writes b. The caller holds the lock, which is released during the write.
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
		w.capacity.Broadcast()
		if w.wanted && w.drained != nil {
			w.wanted = false
			w.mu.Unlock()
			w.drained()
			w.mu.Lock()
		}
	}
}
