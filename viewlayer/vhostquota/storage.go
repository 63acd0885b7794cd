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
	// spanCost limits the cost of remeasuring a span; see Store.LocalSpan.
	spanCost = 4096
	// weighingCost bounds the work that one measurement spends on reading partly deleted batches,
	// because a publisher may wait for it. Further spans are estimated, and measured exactly in later
	// rounds.
	weighingCost = 4 * spanCost
	// thinnedAfter is the age at which a span with deleted records is measured again, because the
	// cleaner shrinks partly deleted batches without changing any offset.
	thinnedAfter = 5 * time.Minute
)

// storage measures the bytes of a vhost. Only one goroutine calls measure at a time.
type storage struct {
	shards    map[logstore.Shard]*shardSize // without the empty shards
	round     int
	hasQuota  bool
	allowance int // what is left of weighingCost in this round
	estimated int // the last round that left an estimate
	byTopic   atomic.Pointer[map[string]int64]
}

func (s *storage) measure(ctx context.Context, v Vhost) (sum int64) {
	// Without a quota, read only the indexes.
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
	s.allowance = weighingCost
	v.q.EachShard(v.name, func(topic string, sh logstore.Shard) {
		if live, _ := v.q.store.Live(sh); live == 0 { // a deleted shard has no records
			return
		}
		size := s.shards[sh]
		if size == nil {
			size = &shardSize{of: s, store: v.q.store, shard: sh}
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
	store *logstore.Store
	shard logstore.Shard
	of    *storage
	spans []span
	end   int64
	round int // of storage, when the shard was last seen
}

// span is a range of whole batches.
type span struct {
	logstore.Range
	live, bytes int64
	cost        int
	isEstimate  bool // a partly deleted batch may have been counted by its number of records
	at          time.Time
}

// measure returns the bytes of the shard. A span whose index cannot be read keeps its last size,
// because damage must not block a vhost. The store reports the damage.
func (s *shardSize) measure(ctx context.Context, now time.Time) (bytes int64) {
	old, floor := s.spans, s.store.Floor(s.shard)
	s.spans = nil
	for _, p := range old {
		live := s.liveIn(p.Range, floor)
		if live == 0 {
			continue
		}
		parts := []span{p}
		if live != p.live || s.isStale(p, now) {
			if measured, err := s.divide(ctx, p.Range, floor, now); err == nil {
				parts = measured
			}
		}
		s.add(parts)
	}
	_, next, _ := s.store.Bounds(s.shard)
	if added, _ := s.divide(ctx, logstore.Range{From: s.end, To: next}, floor, now); len(added) > 0 {
		s.add(added)
		s.end = added[len(added)-1].To
	}
	for _, p := range s.spans {
		bytes += p.bytes
		if p.isEstimate {
			s.of.estimated = s.of.round
		}
	}
	return bytes
}

// isStale reports whether a span should be measured again although it has lost no records.
func (s *shardSize) isStale(p span, now time.Time) bool {
	// Estimates get the allowance first.
	if s.of.hasQuota && (s.of.allowance <= 0 || !p.isEstimate && s.of.estimated >= s.of.round-1) {
		return false
	}
	return p.isEstimate || p.live != p.To-p.From && now.Sub(p.at) >= thinnedAfter
}

// divide measures a range of whole batches. After an error, the spans cover only its beginning.
func (s *shardSize) divide(ctx context.Context, r logstore.Range, floor int64, now time.Time) (spans []span, _ error) {
	for r.From < r.To {
		how := logstore.CountWhole
		if s.of.hasQuota && s.of.allowance > 0 {
			how = logstore.ProrateBySize
		} else if s.of.hasQuota {
			how = logstore.ProrateByCount
		}
		before := s.liveIn(r, floor)
		size, end, cost, err := s.store.LocalSpan(ctx, s.shard, r, spanCost, how)
		if err != nil {
			return spans, err
		}
		// A deletion during the walk makes this count too high, so the span is measured again.
		live := before - s.liveIn(logstore.Range{From: end, To: r.To}, floor)
		hasHoles := live != end-r.From
		if hasHoles {
			s.of.allowance -= cost
		}
		spans = append(spans, span{logstore.Range{From: r.From, To: end}, live, size, cost, hasHoles && how == logstore.ProrateByCount, now})
		r.From = end
	}
	return spans, nil
}

// liveIn counts the live records of a range that are not in the bucket.
func (s *shardSize) liveIn(r logstore.Range, floor int64) (live int64) {
	if from := max(r.From, floor); from < r.To {
		live, _ = s.store.LiveBetween(s.shard, from, r.To) // a deleted shard has no records
	}
	return live
}

// add appends spans. It merges small ones, so that their number is proportional to the live
// batches. An estimate has an unknown cost, so it is not merged with exactly measured spans.
func (s *shardSize) add(spans []span) {
	for _, p := range spans {
		n := len(s.spans)
		if n == 0 || s.spans[n-1].cost+p.cost > spanCost || s.spans[n-1].isEstimate != p.isEstimate {
			s.spans = append(s.spans, p)
			continue
		}
		last := &s.spans[n-1]
		last.To, last.live, last.bytes, last.cost = p.To, last.live+p.live, last.bytes+p.bytes, last.cost+p.cost
	}
}
