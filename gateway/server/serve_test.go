package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/logstore/seed"
)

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
	t.Cleanup(func() {
		n.stop()
		if t.Failed() {
			for _, e := range logs.All() {
				t.Log(e.Time.Format(time.StampMilli), s["node"], e.Message, e.ContextMap())
			}
		}
	})
	return n
}

func (n *servedNode) awaitLine(start string) {
	n.t.Helper()
	matches := func(e observer.LoggedEntry) bool { return strings.HasPrefix(e.Message, start) }
	seed.Await(n.t, "the line "+start, func() bool { return n.t.Failed() || n.logs.Filter(matches).Len() > 0 })
}

func TestANodeThatLosesItsMajorityWhileItStartsBeginsAnew(t *testing.T) {
	t.Parallel()
	seeds := []string{seed.FreeAddress(t), seed.FreeAddress(t)}
	node := func(name, address string) settings {
		return settings{
			"node": name, "data": t.TempDir(), "cluster.secret": "secret",
			"cluster.listen": address, "cluster.seeds": strings.Join(seeds, ","),
		}
	}
	first := node("n1", seeds[0])
	n1 := serveNode(t, first, func() {})
	stopped := make(chan struct{})
	n2 := serveNode(t, node("n2", seeds[1]), func() {
		select {
		case <-stopped:
		case <-t.Context().Done():
		}
	})
	// Both must be members first. Otherwise n2 removes the voter n1, and is a majority alone.
	n1.awaitLine("ready")
	n2.awaitLine("joined the cluster")
	n1.stop()
	close(stopped)
	n2.awaitLine("restarting")
	serveNode(t, first, func() {})
	n2.awaitLine("ready")
}

func TestNoPeerStartsBesideAServerThatHangs(t *testing.T) {
	t.Parallel()
	fault := &cluster.FaultError{Reason: "its disk is full"}
	if got := faultToRestartAfter(startError(fault)); !errors.Is(got, fault) {
		t.Errorf("the fault to restart after is %v", got)
	}
	if got := faultToRestartAfter(errors.Join(startError(cluster.ErrServerHangs), fault)); got != nil {
		t.Errorf("the node restarts after %v", got)
	}
}

func TestANodeThatStartsAfterAFaultSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	own, status := seed.FreeAddress(t), seed.FreeAddress(t)
	o := Options{Log: zap.NewNop(), fault: &cluster.FaultError{Reason: "its disk was full"}, Config: configure(t, settings{
		"node": "n1", "data": t.TempDir(), "cluster.secret": "secret", "http.listen": status,
		"cluster.listen": own, "cluster.seeds": own + "," + seed.FreeAddress(t),
	})}
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel()
	serving.Go(func() { Serve(ctx, o) })
	seed.Await(t, "the status to name the fault and the wait", func() bool {
		res, err := http.Get("http://" + status + "/cluster")
		if err != nil {
			return false
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		return strings.Contains(string(text), "its disk was full") && strings.Contains(string(text), "looking for the replicated log")
	})
}
