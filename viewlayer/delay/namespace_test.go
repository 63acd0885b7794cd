package delay

import (
	"errors"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestDeletedNamespaceLosesItsMessagesWhileSchedulersMoveThem(t *testing.T) {
	t.Parallel()
	s, r, always := newStand(t), seed.Rand(t), logstore.KeyAbsent("absent")
	const hour = 3_600_000
	for range 20 {
		s.publish(100, func() int64 { return hour + r.Int64N(hour) })
		s.race(30)
		s.must(DeleteNamespace(t.Context(), s.opts.Topics, "other", always))
		err := DeleteNamespace(t.Context(), s.opts.Topics, "/", logstore.KeyAbsent(clockKey))
		if n := s.Stats().Waiting; n != 100 || !errors.Is(err, logstore.ErrConflict) {
			t.Fatalf("%d messages wait after deletions that were to remove none: %v", n, err)
		}
		var moving sync.WaitGroup
		moving.Go(func() {
			for range 5 {
				s.race(10)
			}
		})
		err = DeleteNamespace(t.Context(), s.opts.Topics, "/", always)
		moving.Wait()
		if n := s.Stats().Waiting; n != 0 || err != nil {
			t.Fatalf("%d messages are left: %v", n, err)
		}
	}
	s.due = nil
	s.publish(10, func() int64 { return hour + r.Int64N(hour) })
	s.releaseAfter(3 * hour)
	s.check()
}
