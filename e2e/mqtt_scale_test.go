package e2e

import (
	"fmt"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// TestMQTTScalesToIdleClients connects 100,000 clients, or as many as the hard limit of open files
// allows. Go raises the soft limit by itself.
func TestMQTTScalesToIdleClients(t *testing.T) {
	seed.Soak(t)
	var files syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	clients := int(min(files.Cur-500, 100_000))
	if runtime.GOOS != "linux" {
		clients = min(clients, 15_000) // There is only one loopback address to take ports from.
	}
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{
		"--set", "mqtt.connections=101000", "--set", "limits.connections=101000",
	}})
	before := memory(t, b)
	links := make([]*client.MQTTLink, clients)
	subscribeDevices(t, b, clients, func(i int, l *client.MQTTLink) {
		links[i] = l
		t.Cleanup(l.Reset)
	})
	checkMemoryOfEach(t, b, before, clients, 12<<10)
	for i := 0; i < clients; i += clients / 100 {
		commandDevice(t, b, i)
		expectCommand(t, links[i], i)
	}
}

func TestMQTTScalesToAMillionOfflineSessions(t *testing.T) {
	seed.Soak(t)
	const sessions, limit = 1_000_000, 1 << 10
	b := harness.Start(t, harness.Options{Alone: true})
	commandDevice(t, b, 0) // This creates the topic, so that each session has a cursor.
	before := memory(t, b)
	subscribeDevices(t, b, sessions, func(_ int, l *client.MQTTLink) { l.Reset() })
	checkMemoryOfEach(t, b, before, sessions, limit)
	for i := 0; i < sessions; i += sessions / 100 {
		commandDevice(t, b, i)
	}
	must(t, b.Kill())
	began := time.Now()
	must(t, b.Start())
	took := time.Since(began)
	if t.Logf("the restart took %v", took); took > 10*time.Second {
		t.Error("a restart must take at most 10 s")
	}
	checkMemoryOfEach(t, b, before, sessions, limit)
	for i := 0; i < sessions; i += sessions / 100 {
		l, err := dialDevice(b, i)
		must(t, err)
		expectCommand(t, l, i)
		l.Reset()
	}
}

func commandTopic(device int) string { return fmt.Sprint("commands/", device) }

// dialDevice spreads the devices over loopback addresses, because one has too few ports.
func dialDevice(b *harness.Broker, i int) (*client.MQTTLink, error) {
	var from net.Addr
	if runtime.GOOS == "linux" {
		from = &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(1+i%64))}
	}
	return client.DialMQTT(from, b.MQTT, fmt.Sprint("device", i), wire.V5)
}

// subscribeDevices makes n sessions with one subscription each, and hands their links to then.
func subscribeDevices(t *testing.T, b *harness.Broker, n int, then func(int, *client.MQTTLink)) {
	const workers = 100
	var all sync.WaitGroup
	for first := range workers {
		all.Go(func() {
			for i := first; i < n && !t.Failed(); i += workers {
				l, err := dialDevice(b, i)
				if err == nil {
					err = l.Subscribe(commandTopic(i), 1)
					then(i, l)
				}
				if err != nil {
					t.Errorf("device %d: %v", i, err)
				}
			}
		})
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
}

// checkMemoryOfEach divides the growth of the broker's resident memory by the n sessions.
func checkMemoryOfEach(t *testing.T, b *harness.Broker, before int64, n int, limit int64) {
	t.Helper()
	each := (memory(t, b) - before) / int64(n)
	if t.Logf("%d sessions take %d bytes each", n, each); each >= limit {
		t.Errorf("a session must take under %d bytes", limit)
	}
}

func commandDevice(t *testing.T, b *harness.Broker, i int) {
	l, err := client.DialMQTT(nil, b.MQTT, "office", wire.V5)
	must(t, err)
	defer l.Reset()
	l.Send(&wire.Publish{Topic: []byte(commandTopic(i)), QoS: 1, PacketID: 1})
	must(t, l.Expect(wire.PUBACK, new(wire.Ack).Decode))
}

func expectCommand(t *testing.T, l *client.MQTTLink, i int) {
	var p wire.Publish
	if err := l.Expect(wire.PUBLISH, p.Decode); err != nil || string(p.Topic) != commandTopic(i) {
		t.Fatalf("device %d got a message of %q, %v", i, p.Topic, err)
	}
}
