package wsconn

import (
	"bytes"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/gobwas/ws"
)

// Many STOMP clients expect exactly one STOMP frame per WebSocket message, as text unless the frame
// is binary. A front-end writes many frames at once, and in pieces. It therefore puts a marker with
// the message's length and kind before each frame, and Write replaces the marker with a WebSocket
// header.

const (
	markBytes = 4
	binaryBit = 1 << 31
)

// MarkMessage writes a message's marker into the four bytes that were reserved before it.
func (c *Conn) MarkMessage(capacity []byte) {
	message := capacity[markBytes:]
	mark := uint32(len(message))
	if !utf8.Valid(message) {
		mark |= binaryBit
	}
	binary.BigEndian.PutUint32(capacity, mark)
}

// frameBuffers let many messages share a system call, without a buffer for each connection.
var frameBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// copiedMax limits how much is copied at once, because no budget counts that memory while a slow
// client blocks the write.
const copiedMax = 24 << 10

// writeMessages sends part of a sequence of marked messages. It cannot be retried after an error.
func (c *Conn) writeMessages(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, copiedMax) {
		if err := c.writePiece(piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, c.sendPong()
}

func (c *Conn) writePiece(p []byte) error {
	out := frameBuffers.Get().(*bytes.Buffer)
	defer frameBuffers.Put(out)
	out.Reset()
	c.writeMu.Lock()
	err := c.appendFrames(out, p)
	if err == nil {
		_, err = c.Conn.Write(out.Bytes())
	}
	c.writable = err == nil
	c.writeMu.Unlock()
	return err
}

// appendFrames replaces markers with WebSocket headers. The caller holds writeMu.
func (c *Conn) appendFrames(out *bytes.Buffer, p []byte) error {
	if !c.writable {
		return net.ErrClosed
	}
	for len(p) > 0 {
		if n := min(c.unsent, len(p)); n > 0 {
			out.Write(p[:n])
			p, c.unsent = p[n:], c.unsent-n
			continue
		}
		n := min(markBytes-len(c.mark), len(p))
		if c.mark, p = append(c.mark, p[:n]...), p[n:]; len(c.mark) < markBytes {
			break
		}
		mark, op := binary.BigEndian.Uint32(c.mark), ws.OpText
		if mark&binaryBit != 0 {
			op = ws.OpBinary
		}
		c.mark, c.unsent = c.mark[:0], int(mark&^binaryBit)
		if err := ws.WriteHeaderBuffer(out, ws.Header{Fin: true, OpCode: op, Length: int64(c.unsent)}, c.scratch[:]); err != nil {
			return err
		}
	}
	return nil
}
