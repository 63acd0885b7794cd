package publish

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file uploads the batches of direct topics to the bucket, and counts each batch's write path.
// The upload happens once, before admission, so that it blocks no other publisher. The log stores a
// remote reference only if the topic's settings are unchanged: compaction or routing, if enabled
// during the upload, would have to read the batch back from the bucket.

// MayGoDirect reports whether storing the batch may wait for an upload.
func (p *Produced) MayGoDirect() bool { return p.Topic.WritesDirect() && !p.isCopied() }

// pack uploads the batches of direct topics, if the store finds that worthwhile.
func (a *Appender) pack(ctx context.Context, from *direct.Producer, batches []*Produced) {
	var appends []logstore.Op
	var topics []*topic.Topic
	for _, p := range batches {
		switch {
		case p.MayGoDirect():
			appends, topics = append(appends, logstore.AppendBatch(p.Shard, p.Batch)), append(topics, p.Topic)
		case p.Topic.WritesDirect():
			p.Topic.CountWritten(direct.Copied, p.Batch.Len())
		default:
			from.NoteOther()
		}
	}
	if len(appends) == 0 {
		return
	}
	packed, way := a.Store.PackFrom(ctx, from, appends, unchanged(topics)...)
	for _, p := range batches {
		if p.MayGoDirect() {
			p.packed = packed
			countBatch(p.Topic, way, p.Batch.Len())
		}
	}
}

// countBatch adds a batch to the topic's metrics for the given write path.
func countBatch(t *topic.Topic, way direct.Way, bytes int) {
	if bytes < direct.BatchMin {
		way = direct.Small
	}
	t.CountWritten(way, bytes)
}

func unchanged(topics []*topic.Topic) (conditions []logstore.Condition) {
	seen := map[*topic.Topic]bool{}
	for _, t := range topics {
		if !seen[t] {
			seen[t], conditions = true, append(conditions, t.Unchanged())
		}
	}
	return conditions
}

// packing holds a WriteBatch's upload state for direct topics.
type packing struct {
	shards    map[logstore.Shard]*topic.Topic
	packed    *logstore.Packed
	tried     bool // avoids a second upload when Store is retried with the same messages
	hasOthers bool // some messages go to topics that are not direct
}

func (d *packing) reset() {
	clear(d.shards)
	d.packed, d.tried, d.hasOthers = nil, false, false
}

// noteDirect records whether the last added record belongs to a direct topic.
func (g *WriteBatch) noteDirect(t *topic.Topic, sh logstore.Shard) {
	d := &g.packing
	if !g.Direct || !t.WritesDirect() {
		d.hasOthers = true
		return
	}
	if d.shards == nil {
		d.shards = map[logstore.Shard]*topic.Topic{}
	}
	d.shards[sh], d.tried = t, false
}

// pack uploads the batches whose topics are all direct, if the store finds that worthwhile.
func (g *WriteBatch) pack(ctx context.Context, s *logstore.Store) *logstore.Packed {
	d := &g.packing
	if d.hasOthers {
		g.Producer.NoteOther()
	}
	if len(d.shards) == 0 || d.tried {
		return d.packed
	}
	var appends []logstore.Op
	var topics []*topic.Topic
	var sizes []int // the batch size for each element of topics
	for _, b := range g.batches.list[:g.batches.n] {
		if len(b.shards) == 0 || b.records.Len() == 0 {
			continue
		}
		if slices.ContainsFunc(b.shards, func(sh logstore.Shard) bool { return d.shards[sh] == nil }) {
			d.countMixed(b)
		} else if built, err := b.records.Build(); err == nil { // the commit reports any error
			appends = append(appends, logstore.AppendBatch(b.shards[0], built))
			for _, sh := range b.shards {
				topics, sizes = append(topics, d.shards[sh]), append(sizes, built.Len())
			}
		}
	}
	packed, way := s.PackFrom(ctx, g.Producer, appends, unchanged(topics)...)
	for i, t := range topics {
		countBatch(t, way, sizes[i])
	}
	d.packed, d.tried = packed, true
	return packed
}

// countMixed counts a batch that is not uploaded because a non-direct topic shares it.
func (d *packing) countMixed(b *batch) {
	for _, sh := range b.shards {
		if t := d.shards[sh]; t != nil {
			t.CountWritten(direct.Mixed, b.records.Size())
		}
	}
}
