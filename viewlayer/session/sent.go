package session

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
)

// A cursor also passes messages that have expired or that precede the subscription, so it does not
// prove delivery. Each node therefore counts the sessions to which it has sent its latest messages,
// and a trace reports only those as read.

const (
	sentSlotBits  = 17 // 1 MiB
	sentCountBits = 17
	sentCountMax  = 1<<sentCountBits - 1
)

// sentCounts is a hash table in which a message replaces an older one in the same slot. A slot
// holds the high bits of the message's hash, followed by the count. The hash's low bits are the
// slot's index.
type sentCounts [1 << sentSlotBits]atomic.Uint64

// slot gives the messages of a shard consecutive slots, and spreads the shards by the golden ratio.
func (all *sentCounts) slot(at location) (slot *atomic.Uint64, tag uint64) {
	hash := uint64(at.shard)*0x9e3779b97f4a7c15 + uint64(at.offset)
	return &all[hash%uint64(len(all))], hash >> sentSlotBits << sentCountBits
}

// add counts one delivery. It takes no lock and allocates nothing.
func (all *sentCounts) add(at location) {
	for slot, tag := all.slot(at); ; {
		old, count := slot.Load(), uint64(1)
		if old&^sentCountMax == tag {
			count = min(old&sentCountMax+1, sentCountMax)
		}
		if slot.CompareAndSwap(old, tag|count) {
			return
		}
	}
}

// SentTo returns the number of persistent sessions and shared subscriptions to which this node has
// sent a message, or 0 if it does not remember.
func (v *View) SentTo(sh logstore.Shard, offset int64) int {
	slot, tag := v.sent.slot(location{sh, offset})
	if value := slot.Load(); value&^sentCountMax == tag {
		return int(value & sentCountMax)
	}
	return 0
}
