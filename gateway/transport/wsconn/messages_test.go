package wsconn

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/gobwas/ws"
)

func TestMarkedMessagesKeepTheirBordersInAnyPieces(t *testing.T) {
	t.Parallel()
	messages := []string{"\n", "caf\u00e9", "\xff binary", strings.Repeat("x", 200)}
	for piece := 1; piece < 240; piece++ {
		c, s, _ := connect(offer)
		c.options.Messages = true
		s.written.Reset()
		var all []byte
		for _, m := range messages {
			start := len(all)
			all = append(append(all, make([]byte, markBytes)...), m...)
			c.MarkMessage(all[start:])
		}
		for part := range slices.Chunk(all, piece) {
			if n, err := c.Write(part); n != len(part) || err != nil {
				t.Fatalf("%d of %d bytes were written: %v", n, len(part), err)
			}
		}
		for i, m := range messages {
			h, err := ws.ReadHeader(&s.written)
			payload := s.written.Next(int(h.Length))
			if err != nil || string(payload) != m || (h.OpCode == ws.OpBinary) != (i == 2) {
				t.Fatalf("in pieces of %d, %q became %+v with %q: %v", piece, m, h, payload, err)
			}
		}
	}
}

// largestWrite is a socket that notes the most bytes that it was given at once.
type largestWrite struct {
	net.Conn
	bytes int
}

func (w *largestWrite) Write(p []byte) (int, error) {
	w.bytes = max(w.bytes, len(p))
	return len(p), nil
}

func TestASlowReaderOfMessagesHoldsOnlyASmallCopy(t *testing.T) {
	t.Parallel()
	c, s, _ := connect(offer)
	socket, message := &largestWrite{Conn: s}, make([]byte, 1<<20)
	c.Conn, c.options.Messages = socket, true
	c.MarkMessage(message)
	if n, err := c.Write(message); n != len(message) || err != nil || socket.bytes > 32<<10 {
		t.Errorf("%d bytes were written, up to %d at once: %v", n, socket.bytes, err)
	}
}
