package frozen

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
)

const patience = 60 * time.Millisecond

// server accepts connections, and greets them unless it is frozen.
type server struct {
	address  string
	accepted atomic.Int32
}

func serve(t *testing.T, greets bool) *server {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	s := &server{address: ln.Addr().String()}
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			defer c.Close()
			if s.accepted.Add(1); greets {
				io.WriteString(c, "INFO {}\r\n")
			}
		}
	}()
	return s
}

// watch connects to the first server. The channel gets the targets of moves.
func watch(t *testing.T, servers ...*server) (*Watch, net.Conn, chan string) {
	moves := make(chan string, 1)
	w := &Watch{Patience: patience, Moved: func(_, to string) { moves <- to }}
	var urls []string
	for _, s := range servers {
		urls = append(urls, "nats://"+s.address)
	}
	w.SetServers(urls)
	c, err := w.Dial("tcp", servers[0].address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return w, c, moves
}

func TestAFrozenServerIsLeftForOneThatGreets(t *testing.T) {
	t.Parallel()
	alsoFrozen, sound := serve(t, false), serve(t, true)
	w, c, moves := watch(t, serve(t, false), alsoFrozen, sound)
	go w.Run(t.Context())
	c.SetWriteDeadline(time.Now().Add(time.Minute))
	var err error
	for data := make([]byte, 1<<20); err == nil; {
		_, err = c.Write(data) // it blocks when the kernel's buffers are full
	}
	if !errors.Is(err, net.ErrClosed) {
		t.Fatalf("the write ends with %v", err)
	}
	if to := <-moves; to != sound.address {
		t.Errorf("the client moves to %s, want %s", to, sound.address)
	}
	if _, err := w.Dial("tcp", alsoFrozen.address); w.IsMoving() && !errors.Is(err, errSkipped) {
		t.Errorf("a dial to another frozen server: %v", err)
	}
	seed.Await(t, "the move is over", func() bool { return !w.IsMoving() })
}

func TestAConnectionStaysWhileNoServerGreets(t *testing.T) {
	t.Parallel()
	other := serve(t, false)
	w, _, moves := watch(t, serve(t, false), other)
	go w.Run(t.Context())
	seed.Await(t, "a second look for a server", func() bool { return other.accepted.Load() >= 2 })
	if len(moves) > 0 {
		t.Errorf("the client has moved to %s", <-moves)
	}
}

// slowLink takes its time for each write, and gives a byte for each read.
type slowLink struct {
	net.Conn
	delay time.Duration
}

func (slowLink) Read([]byte) (int, error) { return 1, nil }

func (l slowLink) Write(p []byte) (int, error) {
	time.Sleep(l.delay)
	return len(p), nil
}

func TestProgressOnASlowLinkIsASignOfLife(t *testing.T) {
	t.Parallel()
	data := make([]byte, 3*writeBytes)
	slow := &conn{Conn: slowLink{delay: time.Millisecond}, longWrite: time.Millisecond}
	slow.Write(data)
	slow.Read(data)
	buffered := &conn{Conn: slowLink{}, longWrite: time.Hour}
	buffered.Write(data)
	if slow.activity.Load() != 4 || buffered.activity.Load() != 0 {
		t.Errorf("three slow pieces and a read are %d signs, and a write to the kernel's buffer is %d", slow.activity.Load(), buffered.activity.Load())
	}
}
