package wsconn

import (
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
