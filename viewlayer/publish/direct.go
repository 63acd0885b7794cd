package publish

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/internal/direct"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file offers batches to the bucket, and counts the way that they take. They are uploaded
// before any admission, so that no other publisher waits for that, and once for all attempts.
// A batch becomes a stub only if its topic is unchanged, because compaction or routing may have
// begun during the upload, and both would need the bucket.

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

// countBatch counts a batch of a write that has gone this way.
func countBatch(t *topic.Topic, way direct.Way, bytes int) {
	if bytes < direct.BatchMin {
		way = direct.Small
	}
	t.CountWritten(way, bytes)
}

// unchanged returns a condition for each of the topics, which may be listed several times.
func unchanged(topics []*topic.Topic) (conditions []logstore.Condition) {
	seen := map[*topic.Topic]bool{}
	for _, t := range topics {
		if !seen[t] {
			seen[t], conditions = true, append(conditions, t.Unchanged())
		}
	}
	return conditions
}

// packing is what a gathering knows of its direct topics.
type packing struct {
	shards    map[logstore.Shard]*topic.Topic
	packed    *logstore.Packed
	tried     bool // since the last message; a publisher that waits for room calls Store many times
	hasOthers bool // topics
}

func (d *packing) reset() {
	clear(d.shards)
	d.packed, d.tried, d.hasOthers = nil, false, false
}

// noteDirect follows the addition of a record to a topic's shard.
func (g *Gathering) noteDirect(t *topic.Topic, sh logstore.Shard) {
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
func (g *Gathering) pack(ctx context.Context, s *logstore.Store) *logstore.Packed {
	d := &g.packing
	if d.hasOthers {
		g.Producer.NoteOther()
	}
	if len(d.shards) == 0 || d.tried {
		return d.packed
	}
	var appends []logstore.Op
	var topics []*topic.Topic
	var sizes []int // of the batch for each of the topics
	for _, b := range g.batches.list[:g.batches.n] {
		if len(b.shards) == 0 || b.records.Len() == 0 {
			continue
		}
		if slices.ContainsFunc(b.shards, func(sh logstore.Shard) bool { return d.shards[sh] == nil }) {
			d.countMixed(b)
		} else if built, err := b.records.Build(); err == nil { // the commit meets an error again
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

// countMixed counts a batch that another topic has too.
func (d *packing) countMixed(b *batch) {
	for _, sh := range b.shards {
		if t := d.shards[sh]; t != nil {
			t.CountWritten(direct.Mixed, b.records.Size())
		}
	}
}
