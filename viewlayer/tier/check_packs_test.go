package tier

import (
	"errors"
	"fmt"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/record"
)

// packInto uploads one pack with a batch for each of the shards. It returns the pack's name, and a
// function that commits some of the batches.
func (u *uploading) packInto(shards ...logstore.Shard) (name string, commit func(from, to int)) {
	u.uploader.StartPacking(0)
	var ops []logstore.Op
	for _, sh := range shards {
		b := record.NewBuilder()
		b.Append(u.millis.Load(), nil, make([]byte, 4096), nil)
		batch, err := b.Build()
		u.must(err)
		ops = append(ops, logstore.AppendBatch(sh, batch))
	}
	packed := u.store.Pack(u.t.Context(), ops)
	u.must(u.store.PackStats().Failure)
	for only := range u.contents("packs/") {
		name = only
	}
	return name, func(from, to int) {
		_, err := u.store.Commit(u.t.Context(), logstore.Txn{Do: ops[from:to], Packed: packed})
		u.must(err)
	}
}

func TestCheckReadsEachBlockOnceAndNamesALostPackOnce(t *testing.T) {
	u := newUploading(t, nil)
	shards := make([]logstore.Shard, batchesAtOnce+10)
	for i := range shards {
		shards[i] = u.sh
	}
	name, commit := u.packInto(shards...)
	commit(0, len(shards))
	gets := u.site.bucket.Calls(buckettest.Get)
	r, err := u.Check(t.Context(), noProgress)
	if gets = u.site.bucket.Calls(buckettest.Get) - gets; err != nil || len(r.Findings) > 0 || r.PackedBytes != u.contents("")[name] || gets > 6 {
		t.Errorf("after %d downloads the check ends with %+v, %v", gets, r, err)
	}
	r, err = u.Check(t.Context(), func(int64, int64) { u.site.bucket.Set(buckettest.Fail) })
	if u.site.bucket.Set(buckettest.None); !errors.Is(err, buckettest.ErrInjected) || len(r.Findings) > 0 {
		t.Errorf("with a failing bucket the check ends with %+v, %v", r, err)
	}
	u.must(u.site.bucket.Delete(t.Context(), name))
	r, err = u.Check(t.Context(), noProgress)
	if u.must(err); len(r.Findings) != 1 || !r.Findings[0].Missing || r.Findings[0].Records.Range != (logstore.Range{To: int64(len(shards))}) {
		t.Errorf("without the pack the check finds %+v", r.Findings)
	}
}

func TestGivingUpAPackSparesAllThatCanBeRead(t *testing.T) {
	u := newUploading(t, nil)
	sound, split, merged := u.topicWith(0, nil), u.topicWith(0, nil), u.topicWith(0, nil)
	name, commit := u.packInto(sound, split, split, split, merged)
	commit(0, 3)
	u.add(split, 1)
	commit(3, 5)
	if _, err := u.FindLoss(t.Context(), u.topics, name); !errors.Is(err, ErrSoundObject) {
		t.Errorf("a sound pack gives %v", err)
	}
	head, err := pieces.Get(t.Context(), u.site.bucket, name, make([]byte, 5000))
	u.must(errors.Join(err, u.site.bucket.Put(t.Context(), name, head)))
	loss, err := u.FindLoss(t.Context(), u.topics, name)
	u.must(err)
	_, _, err = u.store.Offload(t.Context(), merged, logstore.Offload{Prefix: u.currentRound().Prefix(), Before: 1, MinBytes: 1})
	u.must(errors.Join(err, u.GiveUp(t.Context(), u.topics, loss)))
	got := ""
	for ; loss != nil; loss = loss.Next {
		got += fmt.Sprintf("%d of %d-%d;", loss.Live, loss.Records.From, loss.Records.To)
	}
	if got != "2 of 0-2;1 of 3-4;0 of 0-1;" {
		t.Errorf("the loss is %s", got)
	}
	for _, sh := range []logstore.Shard{sound, split, merged} {
		if live, _ := u.store.LiveBetween(sh, 0, 4); live != 1 {
			t.Errorf("shard %d keeps %d records", sh, live)
		}
	}
}

func TestAdoptionCountsPacksAndPassesTheirRounds(t *testing.T) {
	u := newUploading(t, nil)
	name, commit := u.packInto(u.sh)
	commit(0, 1)
	u.must(u.site.bucket.Put(t.Context(), packsOf("id")+"70/1-OTHER", []byte{1}))
	c := u.copyTo("b", u.site.bucket)
	if c.must(c.Adopt(t.Context(), ReplaceOwner)); c.Status().Round <= 70 {
		t.Errorf("the adoption begins round %d", c.Status().Round)
	}
	u.must(u.site.bucket.Delete(t.Context(), name))
	if e, is := errors.AsType[*IncompleteError](c.Adopt(t.Context(), CheckAll)); !is || *e != (IncompleteError{1, 1}) {
		t.Errorf("without the pack, the adoption ends with %v", e)
	}
}
