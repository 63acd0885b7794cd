package tier

import (
	"crypto/rand"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// addPack gives each shard a record of so many bytes, all in one pack.
func (d directLog) addPack(bytes int, shards ...logstore.Shard) {
	var do []logstore.Op
	for _, sh := range shards {
		b, value := record.NewBuilder(), make([]byte, bytes)
		rand.Read(value)
		b.Append(d.millis.Load(), nil, value, nil)
		batch, err := b.Build()
		d.must(err)
		do = append(do, logstore.AppendBatch(sh, batch))
	}
	d.commitStub(shards[0], logstore.Txn{Do: do, Packed: d.store.Pack(d.t.Context(), do)})
}

func TestMergesReadEachPackOnce(t *testing.T) {
	const packs = 5
	writer := directOn(newSite(t).newLog(), nil)
	var shards []logstore.Shard
	for range 8 {
		shards = append(shards, writer.directTopic())
	}
	for range packs {
		writer.addPack(5000, shards...)
	}
	d := directOn(writer.copyTo("a", writer.site.bucket), nil) // as after a restart
	for _, sh := range shards {
		d.expectFloor(sh, packs)
	}
	if got, written := d.store.RemoteStats(), writer.store.PackStats(); got.Downloads != packs || got.DownloadedBytes != written.Bytes {
		t.Errorf("%d packs of %d bytes have taken %+v", written.Packs, written.Bytes, got)
	}
}

func TestMergesThatOutgrowTheMemoryWaitForEachOther(t *testing.T) {
	var object int
	d := directOn(newSite(t).newLog(), func(o *UploaderOptions) {
		o.ObjectMin = o.Topics.Store().PackCacheBytes()/64 + 1
		object = int(o.ObjectMin)
	})
	var shards []logstore.Shard
	for range 64 {
		shards = append(shards, d.directTopic())
	}
	d.addPack(1000, shards...)
	d.addPack(object, shards[0], shards[1])
	d.expectFloor(shards[0], 0)
	d.addPack(object, shards[0])
	d.expectFloor(shards[0], 3)
	d.expectFloor(shards[1], 2)
}

func TestAGroupOfMergesHasNeighboursThatFitTheMemory(t *testing.T) {
	d := directOn(newSite(t).newLog(), func(o *UploaderOptions) { o.ObjectMin = loadMax / 3 })
	made, err := d.topics.Create(t.Context(), topic.Spec{Name: "t", Partitions: 5, AckPolicy: topic.Retain})
	d.must(err)
	var merges []*duePartition
	for i := range made.Shards {
		merges = append(merges, &duePartition{topic: made, index: i, bytes: 1 << 30})
	}
	group, loads := d.uploader.groupAround(merges, 3)
	if len(group) != 3 || group[0] != merges[3] || group[1] != merges[4] || group[2] != merges[2] || loads[2].Bytes != loadMax/3 {
		t.Errorf("the group loads %+v", loads)
	}
}
