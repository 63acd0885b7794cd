package queue

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// Unsettled counts a queue's messages that were dispatched but not settled, on all nodes.
type Unsettled struct {
	Held     []Holding `json:"held,omitempty"` // the largest first
	Requeued int64     `json:"requeued"`
	Delayed  int64     `json:"delayed"` // messages that wait for a retry
}

// Holding is the unacknowledged messages of one holder.
type Holding struct {
	Holder   string `json:"holder"`
	Node     string `json:"node"`
	Messages int64  `json:"messages"`
}

// Unsettled counts the queue's unsettled messages. Its cost is proportional to the queue's claims.
func (q *Queue) Unsettled(ctx context.Context) (Unsettled, error) {
	s, err := q.survey(ctx)
	return s.Unsettled, err
}

// Unacknowledged returns how many messages the consumers hold.
func (u Unsettled) Unacknowledged() (n int64) {
	for _, h := range u.Held {
		n += h.Messages
	}
	return n
}

// holdersNamed is the maximum number of holders that String lists.
const holdersNamed = 5

// String returns a human-readable summary, or "" if everything is settled.
func (u Unsettled) String() string {
	var items []string
	for i, h := range u.Held {
		if i == holdersNamed {
			items = append(items, fmt.Sprintf("more held by %d other channels", len(u.Held)-i))
			break
		}
		items = append(items, fmt.Sprintf("%d held by %q on node %q", h.Messages, h.Holder, h.Node))
	}
	if u.Requeued > 0 {
		items = append(items, fmt.Sprintf("%d requeued and waiting for a consumer", u.Requeued))
	}
	if u.Delayed > 0 {
		items = append(items, fmt.Sprintf("%d waiting for a delayed retry", u.Delayed))
	}
	return strings.Join(items, ", ")
}

// survey is a snapshot of a queue's index records and retries.
type survey struct {
	Unsettled
	requeued []surveyedRecord
	ranges   map[int][]logstore.Range // the offsets in the requeue records, by partition
}

type surveyedRecord struct {
	rec   int64
	part  int
	first int64 // the lowest offset of its messages
	live  int64 // how many of its messages are still in the log
	// delivered is the offset after the last message that was delivered before, or 0.
	delivered int64
}

// survey finds the queue's unsettled messages as of one point of the log. Its cost is proportional
// to the queue's claims, not the backlog.
func (q *Queue) survey(ctx context.Context) (survey, error) {
	var s survey
	err := q.v.atSnapshot(ctx, func(m *snapshot) (err error) {
		s, err = q.surveyAt(ctx, m)
		if err != nil && !q.v.exists(q.t) { // retrying with a later snapshot would fail too
			return &GoneError{q.t.Namespace, q.t.Name}
		}
		return err
	}, q.t.ID)
	return s, err
}

func (q *Queue) surveyAt(ctx context.Context, m *snapshot) (s survey, err error) {
	v, t := q.v, q.latestRules().topic
	if s.Delayed = q.Delayed(); s.Delayed == 0 { // a retry may have ended since the snapshot
		parts := make([]partitionBacklog, len(t.Shards))
		if err := addRetries(ctx, m, t.ID, parts); err != nil {
			return s, err
		}
		for _, p := range parts {
			s.Delayed += int64(len(p.below))
		}
	}
	s.ranges = map[int][]logstore.Range{}
	held := map[Holding]int64{}
	err = m.eachEntry(ctx, func(e indexRecord) error {
		shard, known := t.Partition(int32(e.Partition))
		if !known || len(e.spans) == 0 {
			return nil
		}
		live, err := v.countLive(shard, e.spans)
		if e.Kind != claims.KindClaim {
			s.Requeued += live
			for _, sp := range e.spans {
				s.ranges[e.Partition] = append(s.ranges[e.Partition], logstore.Range{From: sp.First, To: sp.End})
			}
			s.requeued = append(s.requeued, surveyedRecord{e.offset, e.Partition, e.spans[0].First, live, deliveredEnd(e.spans)})
		} else if live > 0 && e.Holder != noAckHolder {
			held[Holding{Holder: e.Holder, Node: e.Node}] += live
		}
		return err
	})
	for h, n := range held {
		s.Held = append(s.Held, Holding{h.Holder, h.Node, n})
	}
	slices.SortFunc(s.Held, func(a, b Holding) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Holder, b.Holder))
	})
	return s, err
}

// awaited returns the messages that a move waits for. It omits requeue records that have no
// delivered message, because those are part of the backlog.
func (s survey) awaited() Unsettled {
	for _, r := range s.requeued {
		if r.delivered == 0 {
			s.Requeued -= r.live
		}
	}
	return s.Unsettled
}

func deliveredEnd(spans []claims.Span) (end int64) {
	for _, sp := range spans {
		if sp.Acquired > 0 || sp.Failed&claims.Interrupted != 0 {
			end = sp.End
		}
	}
	return end
}

// countLive returns how many messages of the spans are not deleted.
func (v *View) countLive(sh logstore.Shard, spans []claims.Span) (n int64, err error) {
	for _, sp := range spans {
		live, err := v.store.LiveBetween(sh, sp.First, sp.End)
		if err != nil {
			return 0, err
		}
		n += live
	}
	return n, nil
}
