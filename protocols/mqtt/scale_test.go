package mqtt

import (
	"fmt"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// This test needs no sockets, so it reaches 100,000 clients under any limit of open files. The
// memory includes both ends of each pipe and the log, whose disk is in memory.
func TestMQTTScalesToIdleClientsOverPipes(t *testing.T) {
	seed.Soak(t)
	const clients, limit = 100_000, 12 << 10
	b := newBroker(t)
	conns, before := make([]net.Conn, clients), memoryInUse()
	logstore.InParallel(func(f func()) { go f() }, 100, clients, func(i int) {
		if t.Failed() {
			return
		}
		conns[i] = b.pipe(net.IPv6loopback)
		p := &wire.Connect{ClientID: fmt.Append(nil, "device", i), KeepAlive: 3600}
		persistent(p)
		roundTrip(t, conns[i], p, conns[i], "CONNACK")
		roundTrip(t, conns[i], subscription(1, fmt.Sprint("commands/", i)), conns[i], "SUBACK 01")
	})
	for i := 0; i < clients && !t.Failed(); i += clients / 100 {
		command := fmt.Sprintf("commands/%d=go", i)
		roundTrip(t, conns[1], msg(command, 0), conns[i], command)
	}
	each := (memoryInUse() - before) / clients
	equal(t, "connected clients", b.sessions.Figures().Connected, clients)
	if t.Logf("%d clients take %d bytes each", clients, each); each >= limit {
		t.Errorf("a client must take under %d bytes", limit)
	}
	b.stop()
}

// roundTrip sends a packet on one connection, and checks the next packet of another or the same.
func roundTrip(t *testing.T, from net.Conn, p packet, to net.Conn, want string) {
	defer time.AfterFunc(time.Minute, func() { to.Close() }).Stop()
	c := (&client{conn: from, version: wire.V5}).send(p)
	var got received
	f, err := wire.Decoder{Version: wire.V5, FromServer: true}.Read(stream.NewReader(to, 1<<10))
	if err == nil {
		got, err = c.describe(f)
	}
	if err != nil || got.line != want {
		t.Errorf("got %q, %v; want %q", got.line, err, want)
	}
}

// memoryInUse returns the bytes of heap and stacks, without the garbage that the clients have left.
func memoryInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapInuse + m.StackInuse
}
