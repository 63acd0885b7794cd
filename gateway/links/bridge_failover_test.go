package links

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func TestEachConnectionOfABridgeTriesPrivateFirst(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	const private, plain = 0x84, 4 // protocol levels
	const hangUp, accept, refuse = "", "\x20\x02\x00\x00", "\x20\x02\x00\x01"
	responses := []string{hangUp, hangUp, accept, hangUp, accept, refuse, accept, accept}
	levels := make(chan byte, len(responses))
	go func() {
		for _, response := range responses {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			var connect [257]byte
			io.ReadFull(conn, connect[:2]) // a failure shows as a wrong level
			io.ReadFull(conn, connect[2:][:connect[1]])
			levels <- connect[8]
			io.WriteString(conn, response)
			conn.Close()
		}
	}()

	value := fmt.Sprintf(`{"uri":"mqtt://%s","topics":[{"filter":"#","direction":"in"}]}`, ln.Addr())
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	a := &attempt{run: &run{link: new(link), runner: &Runner{b: new(api.Broker)}}}
	a.b, a.runner.b.Store = a.runner.b, store
	a.runner.o.Remotes = []config.Remote{{Address: ln.Addr().String()}}
	if a.plan, _, err = parse(policy.Parameter{Vhost: "/", Component: Bridge, Name: "n", Value: json.RawMessage(value)}); err != nil {
		t.Fatal(err)
	}
	s := &bridged{a: a}
	for i, want := range [][]byte{{private, plain}, {private}, {private, plain}, {private, plain}, {private}} {
		c, err := s.dial(t.Context(), 0)
		if err == nil {
			c.socket.Close()
		}
		var got []byte
		for len(levels) > 0 {
			got = append(got, <-levels)
		}
		if string(got) != string(want) || (err != nil) != (i == 0) {
			t.Fatalf("connection %d tried the levels %x, want %x; error: %v", i, got, want, err)
		}
	}
}
