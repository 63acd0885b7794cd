package queue

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	argDedup = "x-message-deduplication"
	// These two have a meaning only beside argDedup: the first release stored them with any value.
	argCacheTTL  = "x-cache-ttl"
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

// cacheSize returns how many ids the queue remembers. It is no part of the rules, so that a stored
// queue with an invalid size still opens.
func (a *arguments) cacheSize() int {
	if n, ok := a.number(argCacheSize, 1, math.MaxInt32); ok {
		return int(n)
	}
	return math.MaxInt // any default would let duplicates into a queue that is fast enough
}

// CheckIDs implements exchange.Gate.
func (v *View) CheckIDs() *dedup.Check { return dedup.NewCheck(v.store, v.now().UnixMilli()) }

// CountDuplicates implements exchange.Gate.
func (v *View) CountDuplicates(n int) { v.counts.duplicates.Add(int64(n)) }
