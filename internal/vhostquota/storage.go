package vhostquota

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// Store.LocalSize extrapolates from a shard's oldest batches, which is far off when messages have
// become larger. So each shard is divided into spans whose exact sizes are cached, and only the
// spans that have gained or lost records are measured again.

const (
	// spanBatches bounds the index entries that are read again when a span has changed.
	spanBatches = 4096
	// thinnedAfter is the age at which a span with deleted records is measured again, because the
	// cleaner shrinks partly deleted batches without changing any offset.
	thinnedAfter = 5 * time.Minute
)

// storage measures the bytes of a vhost. Only one goroutine calls measure at a time.
type storage struct {
	shards   map[logstore.Shard]*shardSize // without the empty shards
	round    int
	hasQuota bool
	byTopic  atomic.Pointer[map[string]int64]
}

func (s *storage) measure(ctx context.Context, v Vhost) (sum int64) {
	// Only a quota is worth reading more than indexes.
	_, hasQuota := v.Limit(Bytes)
	if s.shards == nil || hasQuota != s.hasQuota {
		s.shards, s.hasQuota = map[logstore.Shard]*shardSize{}, hasQuota
	}
	if hasQuota {
		for _, measure := range v.q.OtherBytes {
			sum += measure(ctx, v.name) // first, so that a message that reaches its queue is not missed
		}
	}
	s.round++
	byTopic, now := map[string]int64{}, v.q.now()
	v.q.EachShard(v.name, func(topic string, sh logstore.Shard) {
		if live, _ := v.q.store.Live(sh); live == 0 { // a deleted shard has no records
			return
		}
		size := s.shards[sh]
		if size == nil {
			size = &shardSize{store: v.q.store, shard: sh, prorates: hasQuota}
			s.shards[sh] = size
		}
		size.round = s.round
		bytes := size.measure(ctx, now)
		byTopic[topic] += bytes
		sum += bytes
	})
	maps.DeleteFunc(s.shards, func(_ logstore.Shard, size *shardSize) bool { return size.round != s.round })
	if ctx.Err() == nil {
		s.byTopic.Store(&byTopic)
	}
	return sum
}

// shardSize has the spans of one shard, in ascending order. They cover all live records below end.
type shardSize struct {
	store    *logstore.Store
	shard    logstore.Shard
	prorates bool // see LocalSpan
	spans    []span
	end      int64
	round    int // of storage, when the shard was last seen
}

// span is a range of whole batches.
type span struct {
	logstore.Range
	live, bytes int64
	batches     int
	at          time.Time
}

// measure returns the bytes of the shard. A span whose index cannot be read keeps its last size,
// because damage must not block a vhost. The store reports the damage.
func (s *shardSize) measure(ctx context.Context, now time.Time) (bytes int64) {
	old, floor := s.spans, s.store.Floor(s.shard)
	s.spans = old[:0]
	for _, p := range old {
		live := s.liveIn(p.Range, floor)
		isCurrent := live == p.live && (live == p.To-p.From || now.Sub(p.at) < thinnedAfter)
		if live > 0 && !isCurrent {
			if size, _, batches, err := s.store.LocalSpan(ctx, s.shard, p.Range, spanBatches, s.prorates); err == nil {
				p = span{p.Range, live, size, batches, now}
			}
		}
		if live > 0 {
			s.add(p)
		}
	}
	for _, next, _ := s.store.Bounds(s.shard); s.end < next; {
		r := logstore.Range{From: s.end, To: next}
		before := s.liveIn(r, floor)
		size, end, batches, err := s.store.LocalSpan(ctx, s.shard, r, spanBatches, s.prorates)
		if err != nil {
			break
		}
		// A deletion during the walk makes this count too high, so the span is measured again.
		live := before - s.liveIn(logstore.Range{From: end, To: next}, floor)
		s.add(span{logstore.Range{From: s.end, To: end}, live, size, batches, now})
		s.end = end
	}
	for _, p := range s.spans {
		bytes += p.bytes
	}
	return bytes
}

// liveIn counts the live records of a range that are not in the bucket.
func (s *shardSize) liveIn(r logstore.Range, floor int64) (live int64) {
	if from := max(r.From, floor); from < r.To {
		live, _ = s.store.LiveBetween(s.shard, from, r.To) // a deleted shard has no records
	}
	return live
}

// add appends a span. It merges small ones, so that their number follows the live batches.
func (s *shardSize) add(p span) {
	if n := len(s.spans); n > 0 && s.spans[n-1].batches+p.batches <= spanBatches {
		last := &s.spans[n-1]
		last.To, last.live, last.bytes = p.To, last.live+p.live, last.bytes+p.bytes
		last.batches += p.batches
		return
	}
	s.spans = append(s.spans, p)
}
