package cluster

import (
	"net"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestOnlyTheOtherEndHangsUp(t *testing.T) {
	t.Parallel()
	const closed = " - rid:7 - Router connection closed: "
	for line, want := range map[string]natsd.HangUp{
		"10.0.0.2:7000" + closed + "Client Closed - Remote: n2-a, Host: n2.local:7000": {Server: "n2-a", Address: "n2.local:7000"},
		"10.0.0.2:41000" + closed + "Read Error - Remote: n2-a, Host: 0.0.0.0:7000":    {Server: "n2-a", Address: "10.0.0.2:7000"},
		"[fd00::2]:41000" + closed + "Write Error - Remote: n2-a, Host: :7000":         {Server: "n2-a", Address: "[fd00::2]:7000"},
		"10.0.0.2:7000" + closed + "Stale Connection - Remote: n2-a, Host: n2:7000":    {},
		"10.0.0.2:7000" + closed + "Duplicate Route - Remote: n2-a, Host: n2:7000":     {},
		"10.0.0.2:41000" + closed + "Client Closed":                                    {},
	} {
		if got, is := natsd.ParseHangUp(line); got != want || is != (want != natsd.HangUp{}) {
			t.Errorf("%s: got %+v, %v", line, got, is)
		}
	}
}

func TestAnAddressCountsAsDeadOnlyIfNoProcessKeepsAConnection(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	for _, c := range []struct {
		what  string
		serve func(net.Conn)
		want  bool
	}{
		{"a server greets", func(c net.Conn) { c.Write([]byte("INFO")) }, true},
		{"a server is busy", func(net.Conn) { time.Sleep(time.Minute) }, true},
		{"a proxy has no server", func(net.Conn) {}, false},
	} {
		go func() {
			if conn, err := ln.Accept(); err == nil {
				c.serve(conn)
				conn.Close()
			}
		}()
		if got := isListening(t.Context(), ln.Addr().String()); got != c.want {
			t.Errorf("%s: listening is %v", c.what, got)
		}
	}
	must(t, ln.Close())
	if isListening(t.Context(), ln.Addr().String()) {
		t.Error("a closed port counts as listening")
	}
}
