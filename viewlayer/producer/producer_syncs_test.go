package producer

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
)

func TestADuplicateIsAnsweredOnlyOnceItsOriginalIsDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t)
		id := s.newID()
		d, err := s.p.Begin(Batch{s.sh, 0, id, 0, 0, 1})
		if err == nil {
			ops := append(d.Ops, logstore.AppendBatch(s.sh, s.batch(id, 0, 0, 1)))
			_, err = s.store.Commit(t.Context(), logstore.Txn{If: d.Conditions, Do: ops, Wait: logstore.Lazy})
		}
		if err != nil {
			t.Fatal(err)
		}
		offset, isDuplicate, err := s.produce(id, 0, 0, 1, false)
		s.crash()
		if kept, _ := s.store.Live(s.sh); offset != 0 || !isDuplicate || kept != 1 {
			t.Errorf("the answer is %d, %v, %v, and a power loss leaves %d records", offset, isDuplicate, err, kept)
		}
	})
}

// The clock stands still, so only the log knows which ids were given out.
func TestAPowerLossRepeatsNoProducerIDWhateverThePolicy(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.sync = logstore.SyncOS
	s.crash()
	before := s.newID()
	if s.crash(); s.newID() <= before {
		t.Errorf("id %d is given out again", before)
	}
}
