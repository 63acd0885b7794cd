package queue

import (
	"context"
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// After a rollback, the group's unread records normally went to the queue, so the next cutover must
// skip them. It first verifies that the routing is unchanged since the rollback,
// and that this routing leads every unread record to the queue.

const rollbackMarkPrefix = cutover.RollbackMark

// rollbackMark returns the start of the offset metadata that marks a rollback to these queues.
// Marks are valid base64, because Kafka Streams decodes the metadata of its offsets.
func (all cutQueues) rollbackMark() string {
	var ids topic.ID
	for _, c := range all {
		subtle.XORBytes(ids[:], ids[:], c.topic.ID[:])
	}
	return fmt.Sprintf("%s%x", rollbackMarkPrefix, ids[:])
}

// stampedMarks returns for each topic the rollbackMark, followed by a stamp of the current routing.
func (all cutQueues) stampedMarks(topics []*topic.Topic) map[topic.ID]string {
	v := all[0].q.v
	marks, mark, stamp := map[topic.ID]string{}, all.rollbackMark(), v.router.RoutingStamp(all.topics())
	for _, t := range topics {
		exchange := t.Config[topic.ConfigRouteExchange]
		routing := fmt.Appendf(nil, "%d %q %q", stamp, exchange, t.Config[topic.ConfigRouteKey])
		if exchange == access.DefaultExchange { // it has no stamp of its own
			routing = append(routing, v.router.Stamp()...)
		}
		marks[t.ID] = fmt.Sprintf("%s%016x", mark, xxhash.Sum64(routing))
	}
	return marks
}

// wasRolledBack reports whether one of the group's offsets comes from a rollback to this queue.
func (q *Queue) wasRolledBack(group string) bool {
	metadata, _ := q.v.moves.groups.CommittedMetadata(q.t.Namespace, group) // it only improves an error message
	for _, mark := range metadata {
		if strings.HasPrefix(mark, cutQueues{{topic: q.t}}.rollbackMark()) {
			return true
		}
	}
	return false
}

// verifyBytes is how much one attempt reads before it raises the fence. With the fence raised it
// reads at most chunkBytes, because publishers wait.
const verifyBytes = 32 << 20

const errVerifying = waitReason("it is still checking that the queue had the group's unread records; " +
	"raise -timeout, or add -unread skip if the queue's consumers have got them")

// verifyUnread turns each startVerified into startUndecided if the queues may have missed a record.
// It returns errVerifying after limit bytes, and the next call continues there.
func (c *cutoverRun) verifyUnread(ctx context.Context, limit int) (err error) {
	topics := slices.DeleteFunc(slices.Clone(c.added), func(t *topic.Topic) bool { return c.starts[t.ID] != startVerified })
	if len(topics) == 0 {
		return nil
	}
	v, ends := c.q.v, make([][]int64, len(topics))
	for i, t := range topics {
		if ends[i], err = v.endsOf(t); err != nil {
			return err
		}
	}
	if err := v.awaitReadable(ctx); err != nil {
		return err
	}
	v.router.Refresh()
	scan := routeScan{store: v.store, limit: limit, verified: c.verified}
	for _, each := range c.queues {
		scan.rerouters = append(scan.rerouters, v.router.PartitionRerouter(each.topic))
	}
	marks := c.queues.stampedMarks(topics) // after the ends, so that it covers all records below them
	for i, t := range topics {
		committed, _, err := v.moves.groups.Committed(c.Group, t)
		had := c.marks[t.ID] == marks[t.ID]
		for part := 0; err == nil && had && part < len(t.Shards); part++ {
			had, err = scan.allReachQueues(t, part, committed[part], ends[i][part])
		}
		if err != nil {
			return err
		} else if !had {
			c.starts[t.ID] = startUndecided
		}
	}
	return nil
}

type routeScan struct {
	store     *logstore.Store
	rerouters []rerouter
	limit     int // remaining bytes
	verified  map[logstore.Shard]int64
	reader    partition.Reader
}

// allReachQueues reports whether every record from an offset up to end is routed to a queue.
func (s *routeScan) allReachQueues(t *topic.Topic, part int, from, end int64) (bool, error) {
	r, sh := &s.reader, t.Shards[part]
	r.ReadOpen, r.Before = true, end
	reaches := func(reroute rerouter) bool {
		_, match, _ := reroute(t, part, r.Current()) // on error, match is Unrouted
		return match == cutover.Routed
	}
	for next := max(from, s.verified[sh]); next < end; next = r.Resume() {
		s.verified[sh] = next
		if s.limit <= 0 {
			return false, errVerifying
		}
		if _, err := r.Load(s.store, sh, next, chunkReadBytes); err != nil {
			return false, err
		}
		for r.NextBatch(true) {
			for r.Next() {
				s.limit -= r.Record().CopyLen() + recordFraming
				isCaptured := t.Captures() && !message.IsFromKafka(r.Record()) // may belong to another service
				if !isCaptured && !slices.ContainsFunc(s.rerouters, reaches) {
					return false, nil
				}
			}
		}
		if r.Err() != nil {
			return false, r.Err()
		} else if r.Resume() <= next { // the last records are not readable yet
			return false, errVerifying
		}
	}
	s.verified[sh] = end
	return true, nil
}
