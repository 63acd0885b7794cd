package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ErrLostOffset refuses a commit that can only refer to records that a restore has lost.
var ErrLostOffset = errors.New("the offset is beyond the partition's end, because the broker was restored from an earlier state")

// NoteRestore removes the members of a restored log's consumer groups. Their commits fail, and they
// rejoin at the restored offsets. A group that lacks an offset keeps its members, because they
// might rejoin at the end of that partition. Nothing else may use the log meanwhile.
func NoteRestore(ctx context.Context, topics *topic.Catalog, now time.Time) (err error) {
	store := topics.Store()
	store.Scan(headPrefix, func(key string, value []byte) bool {
		n, _, badKey := parseName(headPrefix, key)
		h, badValue := decodeHead(key, value) // Open reports damage
		if badKey != nil || badValue != nil || h.members == 0 || h.protocolType != consumerType || !hasAllOffsets(topics, n, h.members) {
			return true
		}
		empty := head{writes: h.writes + 1, generation: h.generation + 1, since: now.UnixMilli(), protocolType: h.protocolType, kind: h.kind}
		ops := []logstore.Op{logstore.Put(key, empty.encode())}
		for i := range h.members {
			ops = append(ops, logstore.Remove(n.memberKey(i)))
		}
		_, err = store.Commit(ctx, logstore.Txn{Do: ops, Wait: logstore.Relaxed})
		return err == nil
	})
	return err
}

// hasAllOffsets reports whether a stored group has committed in all partitions of its topics.
func hasAllOffsets(topics *topic.Catalog, n groupName, members int) bool {
	names := map[string]bool{}
	for i := range members {
		value, _ := topics.Store().Get(n.memberKey(i))
		m, err := decodeMember(n.memberKey(i), value)
		if err != nil || !m.eachTopic(func(name string) { names[name] = true }) {
			return false
		}
	}
	for name := range names {
		t, err := topics.FindKafka(n.namespace, name)
		if errtype.Is[*topic.UnknownError](err) {
			continue
		} else if err != nil {
			return false
		}
		for part := range t.Shards {
			if _, has := topics.Store().Get(n.bookmarkKey(TopicPartition{t.ID, int32(part)})); !has {
				return false
			}
		}
	}
	return true
}

// checkRestoredEnd refuses and reports an offset beyond its partition's end, because the group
// would skip new records. That happens where a restore has left no gap, or too small a one.
func (c *Coordinator) checkRestoredEnd(group string, b Bookmark, catchUp func() error) error {
	t, err := c.opts.Topics.FindID(b.Topic)
	if err != nil || t.Importing || b.Partition < 0 || int(b.Partition) >= len(t.Shards) {
		return nil
	}
	isBeyond := func() bool {
		end, err := c.opts.Store.Next(t.Shards[b.Partition])
		return err == nil && b.Offset > end
	}
	if !isBeyond() {
		return nil
	}
	// The consumer may have fetched from a node that is ahead of this one.
	if err := catchUp(); err != nil || !isBeyond() {
		return err
	}
	c.opts.Topics.NoteIncident(topic.IncidentLostOffset, t.Namespace, t.Name, 1, func() string { return fmt.Sprintf("%.128q", group) })
	return ErrLostOffset
}
