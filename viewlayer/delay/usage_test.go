package delay

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestUsageFollowsEnvelopesThroughTheWheel(t *testing.T) {
	t.Parallel()
	s, r := newStand(t), seed.Rand(t)
	s.padding = 1000
	u := &Usage{Topics: s.opts.Topics}
	s.publish(1, func() int64 { return 1 })
	each := u.Bytes(t.Context(), "/")
	for range 30 {
		s.publish(20, func() int64 { return 1 + r.Int64N(10_000) })
		if r.IntN(2) == 0 {
			s.releaseAfter(r.Int64N(2000))
		}
		got, other := u.Bytes(t.Context(), "/"), u.Bytes(t.Context(), "other")
		if n := s.Stats().Waiting; each < 1000 || got != n*each || other != 0 {
			t.Fatalf("%d messages of %d bytes count as %d, and as %d for another namespace", n, each, got, other)
		}
	}
}
