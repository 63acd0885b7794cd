package publish

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestOnlyIndependentBatchesAreCommittedInPortions(t *testing.T) {
	t.Parallel()
	build := record.NewBuilder()
	build.Append(1, nil, make([]byte, portionBytes*2/5), nil)
	batch, err := build.Build()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		shards []logstore.Shard
		want   []int
	}{
		{[]logstore.Shard{1, 2}, []int{2}},
		{[]logstore.Shard{1, 2, 3, 4, 5}, []int{2, 2, 1}},
		{[]logstore.Shard{1, 2, 3, 4, 1}, []int{5}},
	} {
		var batches []*Produced
		for _, shard := range c.shards {
			batches = append(batches, &Produced{Shard: shard, Batch: batch, packed: new(logstore.Packed)}) // without remote references
		}
		var sizes []int
		all := portions(batches)
		for _, portion := range all {
			sizes = append(sizes, len(portion))
		}
		if !slices.Equal(sizes, c.want) || !slices.Equal(slices.Concat(all...), batches) {
			t.Errorf("shards %v: portions of %v batches, want %v", c.shards, sizes, c.want)
		}
	}
}
