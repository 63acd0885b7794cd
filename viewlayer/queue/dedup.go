package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	argDedup = "x-message-deduplication"
	// argCacheTTL has a meaning only beside argDedup: the first release stored it with any value.
	argCacheTTL = "x-cache-ttl"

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

// CheckIDs implements exchange.Gate.
func (v *View) CheckIDs() *dedup.Check { return dedup.NewCheck(v.store, v.now().UnixMilli()) }

// CountDuplicates implements exchange.Gate.
func (v *View) CountDuplicates(n int) { v.counts.duplicates.Add(int64(n)) }
