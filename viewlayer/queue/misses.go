package queue

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Share groups and stream consumers get no error when they skip a deleted record, so the broker
// counts such misses. Compacted records do not count, because a later record has the same key.

// noteShareMiss counts the deleted records that a share group's take skipped in the range passed.
func (q *Queue) noteShareMiss(sh logstore.Shard, passed logstore.Range, taken int) {
	offsets := passed.To - passed.From
	if offsets == int64(taken) || !isShare(q.t) {
		return
	}
	// The live count includes markers, and excludes delivered records that have been deleted since.
	if live, err := q.v.store.LiveBetween(sh, passed.From, passed.To); err == nil {
		q.reportShareMisses(offsets - partition.AbortedHoles(q.v.store, sh, passed.From, passed.To) - max(live, int64(taken)))
	}
}

// countGoneRetries counts a share group's records that were deleted while they waited for a retry.
func (q *Queue) countGoneRetries(retries []retry) (gone int64) {
	for i := 0; i < len(retries) && isShare(q.t); i++ {
		if q.v.shares.isRecordGone(q.t, retries[i]) {
			gone++
		}
	}
	return gone
}

func (q *Queue) reportShareMisses(records int64) {
	if records <= 0 {
		return
	}
	source, group := parseShareKey(q.t.Owner)
	if t, err := q.v.topics.FindID(source); err == nil && !t.Compacts() {
		q.v.topics.NoteMiss(t, topic.MissShare, records, func() string { return fmt.Sprintf("Kafka share group %.128q", group) })
	}
}

func (q *Queue) noteStreamMiss(records int64) {
	if records > 0 && !q.Topic().Compacts() {
		q.v.topics.NoteMiss(q.Topic(), topic.MissStream, records, func() string { return "a consumer of a stream" })
	}
}
