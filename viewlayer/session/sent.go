package session

import (
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
)

// A cursor also passes a message that has expired, or that came before the subscription. So a node
// counts to how many sessions it has sent its latest messages, and a trace calls only those read.

const (
	sentSlotBits  = 17 // 1 MiB
	sentCountBits = 17
	sentCountMax  = 1<<sentCountBits - 1
)

// sentCounts is a table in which a message replaces an older one with the same slot. A slot has the
// high bits of the message's hash, and then the count. The low bits are the slot's index.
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

// SentTo returns to how many persistent sessions and shared subscriptions this node has sent a
// message, or 0 if it does not remember.
func (v *View) SentTo(sh logstore.Shard, offset int64) int {
	slot, tag := v.sent.slot(location{sh, offset})
	if value := slot.Load(); value&^sentCountMax == tag {
		return int(value & sentCountMax)
	}
	return 0
}
