package delay

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

func TestARecordThatWaitsForItsSyncIsCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, b := newStand(t), record.NewBuilder()
		b.Append(s.now.Load(), nil, nil, []record.RecordHeader{{Key: []byte("x-delay"), Value: []byte("60000")}})
		batch, err := b.Build()
		s.must(err)
		inbox, _ := publish.FindInbox(s.store)
		ops, err := publish.Split(batch, s.queue, 0, inbox, s.now.Load())
		s.must(err)
		_, err = s.store.Commit(t.Context(), logstore.Txn{Do: ops, Wait: logstore.Lazy})
		s.must(err)
		if n, err := s.CountFor(t.Context(), s.queue); n != 1 {
			t.Errorf("%d records are counted: %v", n, err)
		}
	})
}
