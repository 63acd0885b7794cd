package mqtt

import (
	"bytes"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestInputKeepsPacketsWholeAndShrinksAgain(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	var packets [][]byte
	for i := range 200 {
		packets = append(packets, bytes.Repeat([]byte{byte(i)}, 1+r.IntN(1<<r.IntN(22))))
	}
	var in input
	unread := bytes.Join(packets, nil)
	for i, p := range packets {
		for !in.take(len(p)) {
			n := copy(in.capacity(len(p)), unread[:min(len(unread), 1<<r.IntN(22))])
			equal(t, "there is room", n > 0, true)
			in.add(n)
			unread = unread[n:]
		}
		if !bytes.Equal(in.buf[in.from-len(p):in.from], p) {
			t.Fatalf("packet %d has changed", i)
		}
	}
	in.add(copy(in.capacity(len(ping)), ping))
	in.take(len(ping))
	in.calm()
	equal(t, "the room after a ping, for a packet that claims 16 MiB", len(in.capacity(16<<20)), calmBytes)
}
