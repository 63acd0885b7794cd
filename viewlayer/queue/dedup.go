package queue

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	argDedup = "x-message-deduplication"
	// These two are parsed only if argDedup is set, because the first release stored any value.
	argCacheTTL  = dedup.ArgCacheTTL
	argCacheSize = "x-cache-size"

	defaultDedupWindow = 5 * 60 * 1000 // ms
)

func deduplicates(args message.Table) bool {
	v, _ := args.Get(argDedup)
	on, _ := v.Bool()
	return on
}

func readDedup(a *arguments, name string, r *rules) {
	if !a.flag(name) {
		return
	}
	r.dedupWindow = defaultDedupWindow
	if ms, ok := a.number(argCacheTTL, 1, message.TTLMax); ok {
		r.dedupWindow = ms
	}
}

func isCacheArgument(name string) bool { return name == argCacheTTL || name == argCacheSize }

// cacheSize returns how many ids the queue remembers. It is not part of the rules, so that a stored
// queue with an invalid size still opens.
func (a *arguments) cacheSize() int {
	if n, ok := a.number(argCacheSize, 1, math.MaxInt32); ok {
		return int(n)
	}
	return math.MaxInt // any default size would let duplicates into a busy queue
}

// CheckIDs implements exchange.Gate.
func (v *View) CheckIDs() *dedup.Check {
	c := dedup.NewCheck(v.store, v.now().UnixMilli())
	c.Settled = v.settledSoFar()
	return c
}

// settledSoFar returns a function that reports whether a message is settled. It caches each queue's
// backlog.
func (v *View) settledSoFar() dedup.Settled {
	var known map[topic.ID][]partitionBacklog
	return func(ctx context.Context, id topic.ID, sh logstore.Shard, offset int64) (bool, error) {
		t, err := v.topics.FindID(id)
		if err != nil || !t.MayHoldSettled() {
			return false, nil // the commit reports a deleted queue
		}
		part := slices.Index(t.Shards, sh)
		if c := newCursor(id, part); part < 0 || c.read(v.store) == nil && offset >= c.at {
			return false, nil
		}
		if part >= len(known[id]) {
			backlogs, err := v.unsettled(ctx, t)
			if err != nil {
				return false, err
			}
			maps.Copy(backlogs, known)
			known = backlogs
		}
		return part < len(known[id]) && !known[id][part].covers(offset), nil
	}
}

// CountDuplicates implements exchange.Gate.
func (v *View) CountDuplicates(n int) { v.counts.duplicates.Add(int64(n)) }
