package imports_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// startAlarm returns a relay that holds up each connection at its first publish, as RabbitMQ does
// in an alarm. blocked is closed at the first of them.
func startAlarm(t *testing.T, source string) (address string, blocked <-chan struct{}, end func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	first, over := make(chan struct{}), make(chan struct{})
	block, end := sync.OnceFunc(func() { close(first) }), sync.OnceFunc(func() { close(over) })
	t.Cleanup(func() {
		end()
		listener.Close()
	})
	relay := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial("tcp", source)
		if err != nil {
			return
		}
		defer far.Close()
		go io.Copy(near, far) // the command reports a failure
		in := bufio.NewReader(near)
		if header, _ := in.Peek(8); !bytes.Equal(header, []byte("AMQP\x00\x00\x09\x01")) {
			io.Copy(far, in)
			return
		}
		for size := int64(8); ; {
			if _, err := io.CopyN(far, in, size); err != nil {
				return
			}
			head, err := in.Peek(7)
			if err != nil {
				return
			}
			isMethod := head[0] == 1
			if size = 8 + int64(binary.BigEndian.Uint32(head[3:])); !isMethod {
				continue
			}
			if start, _ := in.Peek(11); bytes.HasSuffix(start, []byte{0, 60, 0, 40}) { // basic.publish
				block()
				<-over
			}
		}
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			go relay(near)
		}
	}()
	return listener.Addr().String(), first, end
}

func (c crossing) backlogsLeaveInAnAlarm() {
	c.declare(c.old, "jobs", nil)
	backlog := client.Numbered("old", 20)
	for _, body := range backlog {
		c.send(c.old, "", "jobs", body, "")
	}
	slow := c.there.channel()
	must(c.t, slow.Qos(1, 0, false))
	_, err := slow.Consume("jobs", "", false, false, false, false, nil)
	must(c.t, err)
	address, blocked, end := startAlarm(c.t, c.there.amqp)
	stop := c.join("-amqp amqp://" + address)
	moved := c.here.channel()
	c.send(moved, "", "jobs", "in doubt", "")
	client.Arrival(c.t, blocked)
	c.send(moved, "", "jobs", "behind it", "")
	must(c.t, slow.Close())

	jobs := c.consume(moved, "jobs")
	for want := append(backlog, "behind it"); len(want) > 0; {
		body := string(client.Next(c.t, jobs).Body)
		i := slices.Index(want, body)
		if i < 0 {
			c.t.Fatalf("%q has come during the alarm, while %q are missing", body, want)
		}
		want = slices.Delete(want, i, i+1)
	}
	end()
	next(c.t, jobs, "in doubt")
	stop()
	c.send(moved, "", "jobs", "and nothing twice", "")
	next(c.t, jobs, "and nothing twice")
	c.awaitReady(c.old, "jobs", 0)
}
