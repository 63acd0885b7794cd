package stomp

import (
	"io"

	"github.com/polylog-broker/polylog/protocols/stream"
)

const (
	// readMax is the most that a stream.Reader buffers without being asked for more.
	readMax = 64 << 10
	// calmBytes is enough for a client that only subscribes.
	calmBytes = 512
)

// input holds the bytes that the parser has not consumed yet. Most clients are idle subscribers, so
// it uses a small buffer. It switches to a stream.Reader, whose smallest buffer is far larger, only
// after a read has filled that buffer.
type input struct {
	socket io.Reader
	calm   [calmBytes]byte
	rest   []byte // the unconsumed part of calm
	busy   *stream.Reader
}

// peek returns at least one byte, and reads only if it has none.
func (in *input) peek() ([]byte, error) {
	for len(in.rest) == 0 && in.busy == nil {
		n, err := in.socket.Read(in.calm[:])
		in.rest = in.calm[:n]
		if n == 0 && err != nil { // an error that accompanies data is returned again by the next read
			return nil, err
		}
		if n == calmBytes {
			in.busy = stream.NewReader(in.socket, readMax)
		}
	}
	if len(in.rest) > 0 {
		return in.rest, nil
	}
	if _, err := in.busy.Peek(1); err != nil {
		return nil, err
	}
	return in.busy.Peek(min(in.busy.Buffered(), readMax))
}

// discard consumes bytes that peek has returned.
func (in *input) discard(n int) {
	if len(in.rest) > 0 {
		in.rest = in.rest[n:]
	} else {
		in.busy.Discard(n)
	}
}
