package cluster

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// front is a way to a NATS server that can freeze. It then keeps its connections and passes nothing.
type front struct {
	url    string
	frozen atomic.Bool
}

func newFront(t *testing.T, serverURL string) *front {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { ln.Close() })
	f := &front{url: "nats://" + ln.Addr().String()}
	go func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			defer client.Close()
			if server, err := net.Dial("tcp", strings.TrimPrefix(serverURL, "nats://")); err == nil {
				defer server.Close()
				go f.pass(client, server)
				go f.pass(server, client)
			}
		}
	}()
	return f
}

func (f *front) pass(to io.Writer, from io.Reader) {
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if err != nil || f.frozen.Load() {
			return
		}
		to.Write(buffer[:n])
	}
}

func TestANodeLeavesAFrozenServerOfAnExternalNATS(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	server, dir, ctx := outsideServer(t), t.TempDir(), limited(t)
	fronts := []*front{newFront(t, server), newFront(t, server)}
	p, err := Start(Options{Name: "test", Node: "n1", Dir: dir, External: []string{fronts[0].url, fronts[1].url}, Replicas: 1, GoneAfter: time.Hour})
	must(t, err)
	defer p.Close()
	n, err := p.Open(ctx, logstore.Options{Dir: dir, SegmentBytes: smallSegments})
	must(t, err)
	defer n.Close()
	_, err = n.Join(ctx, Member{})
	must(t, err)

	for used, i := p.b.nc.ConnectedUrl(), 0; i < len(fronts); i++ {
		fronts[i].frozen.Store(fronts[i].url == used)
	}
	written := make(chan error, 1)
	go func() {
		_, err := n.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put("key", []byte("value"))}})
		written <- err
	}()
	seed.Await(t, "the node moves without waiting for its pings", p.b.watch.IsMoving)
	must(t, <-written) // it was held, and never refused
}
