package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestANodeAnswersToTheNamesThatMonitoringScriptsGiveIt(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"node": "n"})})
	for name, isFound := range map[string]bool{"rabbit@n": true, "rabbit@127": true, "rabbit@other": false, "127": false} {
		_, text := b.send("guest", "GET /api/nodes/"+name, "")
		if strings.Contains(string(text), `"name":"n"`) != isFound || strings.Contains(string(text), `"proc_used":0`) {
			t.Errorf("%s gives %s", name, text)
		}
	}
}

func TestOneOfSeveralOldBrokersDoesNotStartAlone(t *testing.T) {
	t.Setenv("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@a:9093,2@b:9093")
	c, err := config.Load("", []string{"POLYLOG_DATA=" + t.TempDir(), "POLYLOG_CONTAINER_GUESS=false"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	err = Serve(ended, Options{Config: c, Log: zap.NewNop()})
	if err == nil || !strings.Contains(err.Error(), "QUORUM_VOTERS") || !strings.Contains(err.Error(), "POLYLOG_CLUSTER_SEEDS") {
		t.Errorf("the start ends with %v, want the variable and what to set", err)
	}
	if err := (Options{Config: config.Default()}).checkNoOldPeers(); err != nil {
		t.Errorf("outside the image, the variable may be another broker's: %v", err)
	}
}

func TestOnlyTheFirstStartOfAProcessIsCalledStarting(t *testing.T) {
	t.Parallel()
	g := &Gateway{opts: Options{served: new(atomic.Bool)}}
	for _, served := range []bool{false, true} {
		g.opts.served.Store(served)
		if err := g.readyOrStarting(); err == nil || strings.HasPrefix(err.Error(), "starting:") == served {
			t.Errorf("having served: %t; the answer is %v", served, err)
		}
	}
}
