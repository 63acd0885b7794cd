package publish

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file chooses the batches that go straight to the bucket. They are uploaded before any
// admission begins, so that no other publisher waits for the upload, and once for all attempts.
// A batch becomes a stub only if its topic is unchanged, because compaction or routing may have
// begun during the upload, and both would need the bucket.

// MayGoDirect reports whether storing the batch may wait for an upload.
func (p *Produced) MayGoDirect() bool { return p.Topic.WritesDirect() && !p.isCopied() }

// pack uploads the batches of direct topics, if they are large enough.
func (a *Appender) pack(ctx context.Context, batches []*Produced) {
	var appends []logstore.Op
	var topics []*topic.Topic
	for _, p := range batches {
		if !p.MayGoDirect() {
			continue
		}
		appends, topics = append(appends, logstore.AppendBatch(p.Shard, p.Batch)), append(topics, p.Topic)
	}
	if len(appends) == 0 {
		return
	}
	packed := a.Store.Pack(ctx, appends, unchanged(topics)...)
	for _, p := range batches {
		if packed.Has(p.Batch) {
			p.packed = packed
		}
	}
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

// direct is what a gathering knows of its direct topics.
type direct struct {
	shards map[logstore.Shard]*topic.Topic
	packed *logstore.Packed
	tried  bool // since the last message; a publisher that waits for room calls Store many times
}

func (d *direct) reset() {
	clear(d.shards)
	d.packed, d.tried = nil, false
}

// noteDirect follows the addition of a record to a topic's shard.
func (g *Gathering) noteDirect(t *topic.Topic, sh logstore.Shard) {
	if !g.Direct || !t.WritesDirect() {
		return
	}
	if g.direct.shards == nil {
		g.direct.shards = map[logstore.Shard]*topic.Topic{}
	}
	g.direct.shards[sh], g.direct.tried = t, false
}

// pack uploads the batches whose topics are all direct, if they are large enough.
func (g *Gathering) pack(ctx context.Context, s *logstore.Store) *logstore.Packed {
	d := &g.direct
	if d.tried || !s.MayPack(g.bytes) {
		return d.packed
	}
	var appends []logstore.Op
	var topics []*topic.Topic
	for _, b := range g.batches.list[:g.batches.n] {
		if len(b.shards) == 0 || slices.ContainsFunc(b.shards, func(sh logstore.Shard) bool { return d.shards[sh] == nil }) {
			continue
		}
		if built, err := b.records.Build(); err == nil { // the commit meets an error again
			appends = append(appends, logstore.AppendBatch(b.shards[0], built))
			for _, sh := range b.shards {
				topics = append(topics, d.shards[sh])
			}
		}
	}
	d.packed, d.tried = s.Pack(ctx, appends, unchanged(topics)...), true
	return d.packed
}
