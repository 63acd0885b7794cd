package wire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/stream"
)

const (
	FrameMethod    byte = 1
	FrameHeader    byte = 2
	FrameBody      byte = 3
	FrameHeartbeat byte = 8
)

const (
	// FrameOverhead is a frame's size without its payload. The negotiated frame-max includes it
	// (4.2.3).
	FrameOverhead = frameHeader + 1
	// FrameMin is the frame-max that every peer must accept (4.2.3: frame-min-size).
	FrameMin = 4096

	frameHeader = 7
	frameEnd    = 0xCE
)

// Header0091 is the protocol header that a client sends first. A server responds with it to any
// other header (4.2.2).
const Header0091 = "AMQP\x00\x00\x09\x01"

// Header09 is AMQP 0-9's header. Some clients of 0-9-1 (aioamqp) send it, as RabbitMQ allows.
const Header09 = "AMQP\x01\x01\x00\x09"

// HeartbeatFrame is a complete heartbeat frame.
var HeartbeatFrame = []byte{FrameHeartbeat, 0, 0, 0, 0, 0, 0, frameEnd}

// Frame is one frame. Its payload aliases the input.
type Frame struct {
	Type    byte
	Channel uint16
	Payload []byte
}

// ErrShort means that the input ends within a frame.
var ErrShort = errors.New("the input ends within a frame")

// FrameError means that the bytes are not a valid frame, or that the frame is too long (501
// FRAME_ERROR).
type FrameError struct {
	Type    byte
	Channel uint16
	What    string
}

func (e *FrameError) Error() string {
	return fmt.Sprintf("frame of type %d on channel %d: %s", e.Type, e.Channel, e.What)
}

// frameLength returns the total length of the frame with header h, or an error above max.
func frameLength(h []byte, max int) (int, error) {
	n := binary.BigEndian.Uint32(h[3:])
	if int64(n)+FrameOverhead > int64(max) {
		return 0, &FrameError{h[0], binary.BigEndian.Uint16(h[1:]), fmt.Sprintf("its payload has %d bytes, but the negotiated maximum is %d", n, max-FrameOverhead)}
	}
	return int(n) + FrameOverhead, nil
}

func frameOf(b []byte) (Frame, error) {
	f := Frame{b[0], binary.BigEndian.Uint16(b[1:]), b[frameHeader : len(b)-1 : len(b)-1]}
	if end := b[len(b)-1]; end != frameEnd {
		return Frame{}, &FrameError{f.Type, f.Channel, fmt.Sprintf("it ends with 0x%02x instead of 0xce", end)}
	}
	return f, nil
}

// ParseFrame returns the frame at the beginning of b and its total length. max is the negotiated
// frame-max. The error is ErrShort if more bytes are needed, else a *FrameError.
func ParseFrame(b []byte, max int) (Frame, int, error) {
	if len(b) < frameHeader {
		return Frame{}, 0, ErrShort
	}
	n, err := frameLength(b, max)
	if err != nil {
		return Frame{}, 0, err
	}
	if len(b) < n {
		return Frame{}, 0, ErrShort
	}
	f, err := frameOf(b[:n])
	return f, n, err
}

// Reader reads frames from a connection. It belongs to one goroutine.
type Reader struct {
	r   *stream.Reader
	max int
}

// NewReader returns a reader for frames with a total length of at most max bytes.
func NewReader(r *stream.Reader, max int) *Reader {
	fr := &Reader{r: r}
	fr.SetMax(max)
	return fr
}

// SetMax sets the frame-max.
func (r *Reader) SetMax(max int) {
	r.max = max
	r.r.SetMax(max)
}

// Buffered returns how many further bytes have already arrived.
func (r *Reader) Buffered() int { return r.r.Buffered() }

// Await waits until a byte of the next frame has arrived. Earlier frames become invalid.
func (r *Reader) Await() error {
	_, err := r.r.Peek(1)
	return err
}

// Raw reads n bytes that are not a frame, such as the protocol header.
func (r *Reader) Raw(n int) ([]byte, error) { return r.r.Take(n) }

// Next returns the next frame, which is valid until the next call. It can be called again after a
// temporary error, such as a timeout, but not after a *FrameError.
func (r *Reader) Next() (Frame, error) {
	h, err := r.r.Peek(frameHeader)
	if err != nil {
		return Frame{}, err
	}
	n, err := frameLength(h, r.max)
	if err != nil {
		return Frame{}, err
	}
	b, err := r.r.Take(n)
	if err != nil {
		return Frame{}, err
	}
	return frameOf(b)
}

// beginFrame appends the header of a frame whose length endFrame fills in.
func beginFrame(dst []byte, kind byte, channel uint16) []byte {
	return append(dst, kind, byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

func endFrame(dst []byte, at int) []byte {
	binary.BigEndian.PutUint32(dst[at+3:], uint32(len(dst)-at-frameHeader))
	return append(dst, frameEnd)
}
