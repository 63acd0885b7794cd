package queue

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestWhichQueuesShowCounters(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declareRetrying("all")
	s.declare("plain")
	s.declare("unlimited", "x-delivery-limit", -1)
	for name, want := range map[string]bool{"q": true, "plain": false, "unlimited": false} {
		if got := s.find(name).ShowsCounters(); got != want {
			t.Errorf("queue %s: %v, want %v", name, got, want)
		}
	}
	s = newStand(t, func(o *Options) { o.AlwaysShowCounters = true })
	if s.declare("plain"); !s.find("plain").ShowsCounters() {
		t.Error("the option has no effect")
	}
}

func TestEndlessRequeuesAreLoggedOnce(t *testing.T) {
	t.Parallel()
	var lines atomic.Int32
	s := newStand(t, func(o *Options) {
		o.Logger = seed.Logger(func(format string, args ...any) {
			if strings.Contains(fmt.Sprintf(format, args...), "requeued 1000 times") {
				lines.Add(1)
			}
		})
	})
	s.declare("q", "x-queue-type", "quorum")
	s.publish("q", "a", "b")
	h := s.holder("h")
	for round := 1; round <= endlessRequeues+1; round++ {
		s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease, s.get("q", h).lease}, Nacked))
		if got := int(lines.Load()); got != round/endlessRequeues {
			t.Fatalf("%d lines after %d requeues", got, round)
		}
	}
}
