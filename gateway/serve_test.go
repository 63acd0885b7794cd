package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// freeAddress returns an address with a port below those that the kernel gives to outgoing
// connections, which could take a port while its node is stopped. The end-to-end tests begin at 10,000.
func freeAddress(t *testing.T) string {
	for range 1000 {
		port := 7000 + lastPort.Add(1)%1000
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			defer l.Close()
			return l.Addr().String()
		}
	}
	t.Fatal("no port is free")
	return ""
}

var lastPort atomic.Int32

// Two test binaries may run at once.
func init() { lastPort.Store(rand.Int32N(1000)) }

// servedNode is a call of Serve, which must not end by itself.
type servedNode struct {
	t    *testing.T
	logs *observer.ObservedLogs
	stop func()
}

// serveNode starts a node. The node calls joined after it has joined and before it opens its views.
func serveNode(t *testing.T, s settings, joined func()) *servedNode {
	core, logs := observer.New(zap.InfoLevel)
	o := Options{Config: configure(t, s), Log: zap.New(core, zap.Hooks(func(e zapcore.Entry) error {
		if strings.HasPrefix(e.Message, "joined the cluster") {
			joined()
		}
		return nil
	}))}
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := Serve(ctx, o); ctx.Err() == nil {
			t.Errorf("%s has ended: %v", s["node"], err)
		}
	})
	n := &servedNode{t, logs, func() { cancel(); serving.Wait() }}
	t.Cleanup(n.stop)
	return n
}

func (n *servedNode) awaitLine(message string) {
	n.t.Helper()
	seed.Await(n.t, "the line "+message, func() bool { return n.t.Failed() || n.logs.FilterMessage(message).Len() > 0 })
}

func TestANodeThatLosesItsMajorityWhileItStartsBeginsAnew(t *testing.T) {
	t.Parallel()
	seeds := []string{freeAddress(t), freeAddress(t)}
	node := func(name, address string) settings {
		return settings{
			"node": name, "data": t.TempDir(), "cluster.secret": "secret",
			"cluster.listen": address, "cluster.seeds": strings.Join(seeds, ","),
		}
	}
	first := node("n1", seeds[0])
	n1 := serveNode(t, first, func() {})
	n2 := serveNode(t, node("n2", seeds[1]), sync.OnceFunc(n1.stop))
	n2.awaitLine("restarting")
	serveNode(t, first, func() {})
	n2.awaitLine("ready")
}
