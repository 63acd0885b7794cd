package transaction

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Every record that is left in a queue counts as a message.
func TestAnAbortDeletesABatchThatWaitsForItsSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: segmentBytes})
		p, b := f.newProducer("a"), record.NewBuilder()
		b.SetProducer(p.ProducerID, p.Epoch, 0)
		b.SetTransactional(true)
		b.Append(f.now(), nil, nil, nil)
		batch, err := b.Build()
		f.must(err)
		var txn logstore.Txn
		f.must(f.Write(t.Context(), &txn, *p, f.queue, Implicit))
		txn.Do, txn.Wait = append(txn.Do, logstore.AppendBatch(f.queue.shard(), batch)), logstore.Lazy
		_, err = f.store.Commit(t.Context(), txn)
		f.must(err)
		f.must(f.end(p, false))
		if left, err := f.store.Live(f.queue.shard()); left != 0 || err != nil {
			t.Errorf("the queue has %d records: %v", left, err)
		}
	})
}
