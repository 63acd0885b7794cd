package logstore

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestOnlyTransientShardsAreReadWithoutASync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		commit := func(wait Durability, syncs bool, ops ...Op) Result {
			t.Helper()
			res, err := s.Commit(t.Context(), Txn{Do: ops, Wait: wait})
			synctest.Wait()
			if synced := s.DurableSeq() == res.Seq; err != nil || synced != syncs {
				t.Fatalf("synced: %v, want %v; %v", synced, syncs, err)
			}
			return res
		}
		created := commit(Durable, true, CreateShard("a"), CreateShard("b"))
		transient, permanent, builder := created.Shard(0), created.Shard(1), record.NewBuilder()
		builder.Append(0, nil, []byte("x"), nil)
		batch, _ := builder.Build()
		s.MarkTransient(transient)
		grown := make(chan struct{}, 1)
		defer s.NotifyGrowth(transient, grown)()

		commit(Lazy, false, AppendBatch(permanent, batch))
		commit(Relaxed, false, AppendBatch(transient, batch))
		<-grown
		for sh, want := range map[Shard]int{transient: 1, permanent: 0} {
			if chunk, _, err := s.ReadFrom(sh, 0, 1<<20, nil); err != nil || len(chunk.Batches) != want {
				t.Errorf("shard %d gives %d batches, want %d: %v", sh, len(chunk.Batches), want, err)
			}
		}
		commit(Relaxed, true, AppendBatch(transient, batch), AppendBatch(permanent, batch))
		commit(Durable, true, AppendBatch(transient, batch))
		commit(Durable, true, DropShard(transient))
		if len(s.lazy.transient) > 0 {
			t.Error("the mark outlives its shard")
		}
	})
}
