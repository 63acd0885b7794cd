package queue

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

func TestTheLastClaimOfADeadNodeComesBackAlthoughItWaitsForItsSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, hold := newStandWithHeldSyncs(t)
		s.declare("q")
		s.publish("q", "a")
		_, other := s.open("n2")
		q, release, ended := s.find("q"), hold(), make(chan error)
		go func() {
			_, _, err := q.Get(t.Context(), s.holder("h"), false, func(*Delivery) {})
			ended <- err
		}()
		synctest.Wait()
		go func() { ended <- other.Reap(t.Context(), func(string, uint64) bool { return true }) }()
		synctest.Wait()
		release()
		s.check(errors.Join(<-ended, <-ended))
		if left := s.indexRecords(); len(left) != 1 || left[0].Kind == claims.KindClaim {
			t.Errorf("the index has %+v", left)
		}
	})
}
