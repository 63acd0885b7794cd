package stream

import (
	"fmt"
	"io"
	"time"
)

const (
	calmBytes = 4 << 10  // the buffer size of a quiet connection
	busyBytes = 64 << 10 // the buffer size once a read fills the small buffer, so that each read gets many frames
	calmReads = 64       // after this many reads, the buffer shrinks to the size that they needed

	// calmPause is the wait for a read after which the sizes of earlier reads no longer count. An idle
	// client's first heartbeat, or an interrupted read, therefore shrinks the buffer.
	calmPause = time.Second
)

// TooLongError means that the caller asked for more bytes at once than the reader may hold.
type TooLongError struct{ Bytes, Max int }

func (e *TooLongError) Error() string {
	return fmt.Sprintf("cannot read %d bytes at once; the limit is %d", e.Bytes, e.Max)
}

// Reader reads from a connection. The bytes that it returns alias its buffer. A Reader belongs to
// one goroutine.
type Reader struct {
	src      io.Reader
	buf      []byte
	from, to int // buf[from:to] is read but not consumed
	max      int
	reads    int // reads since the last resize check
	peak     int // the largest read or requested size among those
}

// NewReader returns a reader that holds at most max bytes, or busyBytes if that is more.
func NewReader(src io.Reader, max int) *Reader {
	return &Reader{src: src, max: max}
}

// SetMax sets how many bytes Peek may be asked for from now on.
func (r *Reader) SetMax(max int) { r.max = max }

// Buffered returns how many bytes can be consumed without reading.
func (r *Reader) Buffered() int { return r.to - r.from }

// Peek returns the next n bytes without consuming them, and reads as much as needed. The bytes are
// valid until the next Peek or Take. It returns io.EOF if the input ends before the first byte,
// io.ErrUnexpectedEOF if it ends later, and a *TooLongError if n exceeds the limit. Other errors
// come from the source, and Peek can be called again after a temporary one.
func (r *Reader) Peek(n int) ([]byte, error) {
	if n > r.max {
		return nil, &TooLongError{n, r.max}
	}
	for r.to-r.from < n {
		if err := r.fill(n); err != nil {
			if err == io.EOF && r.to > r.from {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	return r.buf[r.from : r.from+n], nil
}

// Take is like Peek, but consumes the bytes.
func (r *Reader) Take(n int) ([]byte, error) {
	b, err := r.Peek(n)
	if err == nil {
		r.from += n
	}
	return b, err
}

// Discard consumes n bytes that Peek has returned.
func (r *Reader) Discard(n int) {
	if n > r.to-r.from {
		panic(fmt.Sprintf("stream: cannot discard %d bytes, only %d are buffered", n, r.to-r.from))
	}
	r.from += n
}

// fill reads once, for a piece of n bytes.
func (r *Reader) fill(n int) error {
	r.makeSpace(n)
	var began time.Time
	if len(r.buf) > calmBytes {
		began = time.Now()
	}
	for range 100 {
		k, err := r.src.Read(r.buf[r.to:])
		r.to += k
		if !began.IsZero() && time.Since(began) >= calmPause {
			r.reads, r.peak = calmReads, 0
		}
		if k > 0 {
			r.reads++
			r.peak = max(r.peak, n, k)
			return nil // an error that accompanies data is returned again by the next read
		}
		if err != nil {
			return err
		}
	}
	return io.ErrNoProgress
}

// makeSpace prepares the buffer for the next read. The buffer grows to at most twice the received
// bytes, however long the peer says that the data is.
func (r *Reader) makeSpace(n int) {
	have, size := r.to-r.from, len(r.buf)
	switch {
	case size == 0:
		size = calmBytes
	case have == size: // the piece is longer than the buffer
		size = max(min(2*size, n), min(2*size, busyBytes))
	case r.to == size && size < busyBytes: // a read filled the buffer
		size = busyBytes
	case have == 0 && r.reads >= calmReads:
		if r.peak < calmBytes {
			size = calmBytes
		} else if r.peak <= busyBytes {
			size = min(size, busyBytes)
		}
		r.reads, r.peak = 0, 0
	}
	buf := r.buf
	if size != len(r.buf) {
		buf = make([]byte, size)
	} else if r.from == 0 || have > 0 && r.to < size && size-r.from >= n {
		return
	}
	copy(buf, r.buf[r.from:r.to])
	r.buf, r.from, r.to = buf, 0, have
}
