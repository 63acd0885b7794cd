package queue

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// State is the delivery state of a stored message.
type State string

// The states. A requeued message is ready.
const (
	StateReady   State = "ready"
	StateHeld    State = "held"
	StateDelayed State = "delayed" // the message waits for a retry
	StateSettled State = "settled"
)

// Run is a range of offsets whose messages are in one state. Some of the messages may have been
// deleted.
type Run struct {
	logstore.Range
	State State
	// Holder has held the messages since Since, in Unix ms.
	Holder, Node string
	Since        int64
	// Acquired counts how often held or ready messages were requeued, and Failed how many of those
	// times were failures.
	Acquired, Failed uint32
}

// Layout is the state of each offset of a partition, on all nodes, at one point of the log.
type Layout struct {
	Cursor int64 // the offset after the last one that was dispatched
	runs   []Run // the unsettled offsets below the cursor, in ascending order
}

// Runs yields the runs that make up a range, in ascending order and clipped to the range.
func (l *Layout) Runs(within logstore.Range) iter.Seq[Run] {
	return func(yield func(Run) bool) {
		// upTo yields r for the offsets from within.From up to end, and advances within.From past them.
		// It reports whether to continue.
		upTo := func(end int64, r Run) bool {
			r.Range = logstore.Range{From: within.From, To: min(end, within.To)}
			within.From = max(r.From, r.To)
			return (r.From >= r.To || yield(r)) && within.From < within.To
		}
		first, _ := slices.BinarySearchFunc(l.runs, within.From, func(r Run, o int64) int { return cmp.Compare(r.To-1, o) })
		for _, r := range l.runs[first:] {
			if !upTo(r.From, Run{State: StateSettled}) || !upTo(r.To, r) {
				return
			}
		}
		if upTo(l.Cursor, Run{State: StateSettled}) {
			upTo(within.To, Run{State: StateReady})
		}
	}
}

// At returns the run of one offset.
func (l *Layout) At(offset int64) (at Run) {
	for at = range l.Runs(one(offset)) {
	}
	return at
}

// Layouts returns the layout of each partition of a topic. Its cost is proportional to the topic's
// claims and retries, not the backlog.
func (v *View) Layouts(ctx context.Context, t *topic.Topic) ([]Layout, error) {
	var all []Layout
	err := v.atSnapshot(ctx, func(m *snapshot) (err error) {
		all, err = v.layoutsAt(ctx, m, t)
		return err
	}, t.ID)
	return all, err
}

func (v *View) layoutsAt(ctx context.Context, m *snapshot, t *topic.Topic) ([]Layout, error) {
	parts, err := cursorsAndRetries(ctx, m, t)
	if err != nil {
		return nil, err
	}
	all := make([]Layout, len(parts))
	for i, p := range parts {
		all[i].Cursor = p.cursor
		for _, r := range mergeRanges(p.below) {
			all[i].runs = append(all[i].runs, Run{Range: r, State: StateDelayed})
		}
	}
	err = m.eachEntry(ctx, func(e indexRecord) error {
		if e.Partition < 0 || e.Partition >= len(all) || e.Holder == noAckHolder {
			return nil
		}
		r := Run{State: StateReady}
		if e.Kind == claims.KindClaim {
			r = Run{State: StateHeld, Holder: e.Holder, Node: e.Node, Since: e.Time}
		}
		for _, sp := range e.spans {
			r.From, r.To, r.Acquired, r.Failed = sp.First, sp.End, sp.Acquired, claims.Failures(sp.Failed)
			all[e.Partition].runs = append(all[e.Partition].runs, r)
		}
		return nil
	})
	for _, l := range all {
		slices.SortFunc(l.runs, func(a, b Run) int { return cmp.Compare(a.From, b.From) })
	}
	return all, err
}

// Retry is a message that waits for a delayed retry.
type Retry struct {
	Position
	Due              int64 // Unix ms
	Acquired, Failed uint32
}

// EachRetry visits the messages of a topic that wait for a retry, until visit returns false.
func (v *View) EachRetry(t *topic.Topic, visit func(Retry) bool) error {
	return v.eachRetryIn(v.retryShards(ofTopic(retryPrefix, t.ID)), visit)
}

func (v *View) eachRetryIn(shards []retryShard, visit func(Retry) bool) error {
	f := v.finders.Get().(*finder)
	defer v.recycle(f)
	for _, s := range shards {
		for it, err := range f.between(v.store, s.shard, 0, maxOffset) {
			if errtype.Is[*logstore.UnknownShardError](err) {
				break // the shard was dropped after its last retry
			} else if err != nil {
				return err
			}
			r, err := parseRetry(it.rec.Value)
			if err != nil || !visit(Retry{Position{r.part, r.offset}, it.ts, r.acquired, claims.Failures(r.failed)}) {
				return err
			}
		}
	}
	return nil
}
