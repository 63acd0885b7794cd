package mqtt

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// A transaction and a write allocate a little, a message nothing.
func TestMessagesAllocateNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages, runs = 500, 20
		b := newBroker(t)
		c := &client{conn: b.pipe(net.IPv6loopback), version: wire.V5}
		go io.Copy(io.Discard, c.conn) // it ends with the connection
		c.send(&wire.Connect{}, subscription(0, "t/+"))
		m := msg("t/a=payload", 1, none.AddUser([]byte("name"), []byte("value"))...)
		burst := raw(bytes.Repeat(m.Append(nil, wire.V5), messages))
		allocations := testing.AllocsPerRun(runs, func() {
			c.send(burst)
			synctest.Wait()
		})
		equal(t, "delivered", b.sessions.Stats().Delivered, messages*(runs+1))
		if allocations > messages/5 && !raceEnabled {
			t.Errorf("%d messages take %.0f allocations", messages, allocations)
		}
	})
}
