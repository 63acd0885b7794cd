package dedup

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
)

func TestASweepKeepsTheIDOfAMessageThatWaitsForItsSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t)
		txn := s.plan("a")
		txn.Wait = logstore.Lazy
		_, err := s.store.Commit(t.Context(), *txn)
		s.must(err)
		s.now += window
		s.sweepLeaves(idPrefix, 1)
	})
}
