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
// memory includes the log, whose disk is in memory, but not the pipes, which stand for the kernel.
func TestMQTTScalesToIdleClientsOverPipes(t *testing.T) {
	seed.Soak(t)
	const clients, limit = 100_000, 12 << 10
	b := newBroker(t)
	conns, served := make([]net.Conn, clients), make([]net.Conn, clients)
	for i := range conns {
		conns[i], served[i] = net.Pipe()
	}
	before := memoryInUse()
	logstore.InParallel(func(f func()) { go f() }, 100, clients, func(i int) {
		if t.Failed() {
			return
		}
		go b.server.Handle(addressed{served[i], net.IPv6loopback})
		p := &wire.Connect{ClientID: fmt.Append(nil, "device", i), KeepAlive: 3600}
		persistent(p)
		sendOn(conns[i], p)
		expectOn(t, conns[i], "CONNACK")
		sendOn(conns[i], subscription(1, fmt.Sprint("commands/", i)))
		expectOn(t, conns[i], "SUBACK 01")
	})
	for i := 0; i < clients && !t.Failed(); i += clients / 100 {
		command := fmt.Sprintf("commands/%d=go", i)
		sendOn(conns[1], msg(command, 0))
		expectOn(t, conns[i], command)
	}
	each := (memoryInUse() - before) / clients
	equal(t, "connected clients", b.sessions.Stats().Connected, clients)
	if t.Logf("%d clients take %d bytes each", clients, each); each >= limit {
		t.Errorf("a client must take under %d bytes", limit)
	}
	checkFanOut(t, b, conns[:30_000])
}

// checkFanOut checks that one read of the log serves a message to all these clients.
func checkFanOut(t *testing.T, b *broker, conns []net.Conn) {
	for i := 0; i < len(conns) && !t.Failed(); i++ {
		sendOn(conns[i], subscription(0, "commands/all"))
		expectOn(t, conns[i], "SUBACK 00")
	}
	before := b.sessions.Stats().RecordsRead
	sendOn(conns[0], msg("commands/all=go", 0))
	for i := 0; i < len(conns) && !t.Failed(); i++ {
		expectOn(t, conns[i], "commands/all=go")
	}
	equal(t, "records read", b.sessions.Stats().RecordsRead-before, 1)
}

// sendOn sends a packet. If that fails, so does the next read.
func sendOn(conn net.Conn, p packet) { _, _ = conn.Write(p.Append(nil, wire.V5)) }

// expectOn checks the next packet. Unlike a client, it leaves no goroutine or buffer behind.
func expectOn(t *testing.T, conn net.Conn, want string) {
	defer time.AfterFunc(time.Minute, func() { conn.Close() }).Stop()
	var got received
	f, err := wire.Decoder{Version: wire.V5, FromServer: true}.Read(stream.NewReader(conn, 1<<10))
	if err == nil {
		got, err = new(client).describe(f)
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
