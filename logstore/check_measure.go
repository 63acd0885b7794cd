package logstore

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// largestListed is how many of the largest shards a report lists.
const largestListed = 10

// measure fills in the report's statistics from the state and the indexes.
func (c *checker) measure() error {
	r := c.report
	r.Shards, r.Keys, r.KeyBytes = c.st.Shards.Count, c.st.KV.Map.Len(), c.st.KV.Bytes
	if r.BucketRecords = c.st.remoteRecords(); r.BucketRecords > 0 {
		r.note("%d live records are in the bucket, which was not read", r.BucketRecords)
	}
	localStarts := c.st.localStarts()
	for _, g := range c.sealed {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		var uses batchUses
		err := walkLive(c.files, g, c.st, localStarts, func(l segment.Loc, live int64, runs []Range) {
			uses.add(l, runs)
			if l.Size != record.HeaderSize { // an empty batch only skips offsets
				r.DeadRecords += int64(l.Span) - live
			}
		})
		c.indexUnreadable(err)
		uses.sort()
		all, live := uses.bytes()
		r.LiveBytes += live
		r.DeadBytes += all - live
	}
	c.st.Shards.All(func(id Shard, sh *machine.ShardState) bool {
		live := sh.Live()
		r.LiveRecords += live
		r.addLargest(ShardReport{Shard: id, First: sh.First, Next: sh.Next, Live: live})
		return true
	})
	c.st.KV.Map.Scan(func(key string, value []byte) bool {
		id, err := ParseShardValue(value)
		if err != nil {
			return true
		}
		if i := slices.IndexFunc(r.Largest, func(s ShardReport) bool { return s.Shard == id }); i >= 0 && r.Largest[i].Key == "" {
			r.Largest[i].Key = key
		}
		return true
	})
	return nil
}

// addLargest puts a shard into the list if it is one of the largest so far.
func (r *Report) addLargest(s ShardReport) {
	i, _ := slices.BinarySearchFunc(r.Largest, s, func(a, b ShardReport) int {
		return cmp.Or(cmp.Compare(b.Live, a.Live), -1) // insert after shards of equal size
	})
	if i < largestListed {
		r.Largest = slices.Insert(r.Largest, i, s)
		r.Largest = r.Largest[:min(len(r.Largest), largestListed)]
	}
}
