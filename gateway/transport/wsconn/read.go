package wsconn

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/gobwas/ws"
)

// reader holds the read position in the client's frames. A read may end anywhere in a frame.
type reader struct {
	onActivity func() // may be nil
	upgraded   bool
	err        error // once set, all further reads fail

	partial [ws.MaxHeaderSize]byte // the start of a header
	have    int                    // bytes in partial
	source  bytes.Reader           // reads from partial
	scratch [ws.MaxHeaderSize]byte

	inPayload  bool
	header     ws.Header
	offset     int64  // position in the frame's payload
	fragmented bool   // a message waits for its continuation
	control    []byte // the payload of a control frame, at most 125 bytes
}

// Read returns the payload of the client's frames, without the frame boundaries. It answers pings,
// and returns io.EOF after a close frame.
func (c *Conn) Read(p []byte) (int, error) {
	r := &c.reader
	if !r.upgraded {
		r.upgraded, r.err = true, c.handshake()
	}
	for r.err == nil && len(p) > 0 {
		n, err := c.Conn.Read(p)
		if n = c.unframe(p[:n]); n > 0 || err != nil {
			return n, err
		}
		if r.onActivity != nil {
			r.onActivity()
		}
	}
	return 0, r.err
}

// unframe moves the unmasked data in b to its start, and returns the length of that data.
func (c *Conn) unframe(b []byte) (n int) {
	r := &c.reader
	for rest := b; len(rest) > 0 && r.err == nil; {
		if !r.inPayload {
			rest, r.err = c.beginFrame(rest)
			if !r.inPayload {
				break
			}
		}
		payload := rest[:min(int64(len(rest)), r.header.Length-r.offset)]
		rest = rest[len(payload):]
		ws.Cipher(payload, r.header.Mask, int(r.offset%4))
		if r.header.OpCode.IsControl() {
			r.control = append(r.control, payload...)
		} else {
			n += copy(b[n:], payload)
		}
		if r.offset += int64(len(payload)); r.offset == r.header.Length {
			r.inPayload, r.err = false, c.endFrame()
		}
	}
	return n
}

// beginFrame consumes a header, or as much of it as b has, and returns the rest of b.
func (c *Conn) beginFrame(b []byte) (rest []byte, err error) {
	r := &c.reader
	taken := copy(r.partial[r.have:], b)
	r.have += taken
	r.source.Reset(r.partial[:r.have])
	r.header, err = ws.ReadHeaderBuffer(&r.source, r.scratch[:])
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, nil
	}
	state := ws.StateServerSide
	if r.fragmented {
		state = state.Set(ws.StateFragmented)
	}
	if err == nil {
		err = ws.CheckHeader(r.header, state)
	}
	switch {
	case err != nil:
		return nil, c.refuse(ws.StatusProtocolError, err)
	case r.header.OpCode == ws.OpText && !c.options.Messages:
		return nil, c.refuse(ws.StatusUnsupportedData, errors.New("only binary frames are accepted"))
	}
	r.inPayload, r.have, r.offset, r.control = true, 0, 0, r.control[:0]
	return b[taken-r.source.Len():], nil
}

func (c *Conn) endFrame() error {
	switch r := &c.reader; r.header.OpCode {
	case ws.OpBinary, ws.OpText, ws.OpContinuation:
		r.fragmented = !r.header.Fin
	case ws.OpPing:
		c.ping.Store(new(bytes.Clone(r.control)))
		return c.sendPong()
	case ws.OpClose:
		return io.EOF
	}
	return nil
}

// refuse records the reason for the close frame, and returns the error for Read.
func (c *Conn) refuse(status ws.StatusCode, reason error) error {
	c.closeFrame.Store(new(ws.NewCloseFrameBody(status, reason.Error())))
	return fmt.Errorf("WebSocket: %w", reason)
}
