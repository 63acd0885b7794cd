package queue

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

func (s *stand) publishUnroutable(body string) {
	s.t.Helper()
	m := message.Published{Exchange: []byte("events"), Properties: []byte{0, 0}, Body: []byte(body)}
	var to exchange.Route
	if s.v.KeepUnroutable(s.t.Context(), "/", &m, &to) {
		g := publish.WriteBatch{Log: s.store}
		s.check(g.Add(to.Queues, &to.Message, s.v.now().UnixMilli()))
		s.check(g.Store(s.t.Context(), s.store, publish.Plan{}))
	}
}

func TestUnroutableMessagesAfterARestoreAreBoundedAndEvictedFirst(t *testing.T) {
	t.Parallel()
	var warnings atomic.Int64
	s := newStand(t, keepingAnHour, func(o *Options) {
		o.Logger = seed.Logger(func(format string, _ ...any) {
			if strings.Contains(format, "dropping further unroutable") {
				warnings.Add(1)
			}
		})
	})
	k := &s.v.keeping
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.publish("q", "older")
	s.rejectAll("q")
	s.publishUnroutable("without a restore")
	k.UnroutableUntil, k.Bytes, k.Time = s.v.now().Add(time.Hour), unroutableParts*10_000, 0
	s.publishUnroutable("disabled")
	k.Time = time.Hour
	large := strings.Repeat("x", 6000)
	for range 3 {
		s.publishUnroutable(large)
	}
	if n := warnings.Load(); n != 1 {
		t.Errorf("the limit was reported %d times", n)
	}
	s.expectKept("older unroutable q>dlx", large+" after_restore events>events")
	k.Bytes = 5000
	s.sweepUndelivered()
	s.sweepUndelivered()
	s.expectKept("older unroutable q>dlx")
	k.Bytes = 1 << 30
	k.restored.began.Add(-unroutableFor.Milliseconds())
	s.publishUnroutable("late")
	s.expectKept("older unroutable q>dlx")
}
