package polylog

import (
	"fmt"
	"math"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// directRecent is how far back a trace downloads the records of a direct topic without being asked
// to. It exceeds the default of the parameter "since", even for a search that takes many calls.
const directRecent = 2 * time.Hour

// traceRanges chooses the offsets of a topic that a trace reads: the recent ones, and those that a
// reader has not consumed yet. It looks up the readers only if a partition has older records.
type traceRanges struct {
	*tracer
	topic   *topic.Topic
	unread  []int64        // per partition, the lowest offset that a group or a session needs; filled on first use
	layouts []queue.Layout // nil if the topic is not consumed as a queue
}

// of returns the ranges to read in ascending order, and records what they omit. Objects, packs and
// the local records after them get separate ranges, because a bucket error ends a range.
func (r *traceRanges) of(part int) (ranges []logstore.Range, err error) {
	sh, name := r.topic.Shards[part], r.topic.Name
	first, end, err := r.Store.Bounds(sh)
	if err != nil || first == end {
		return nil, err
	}
	readable, err := stream.Readable(r.Store, &topic.Topic{Shards: []logstore.Shard{sh}})
	if err != nil {
		return nil, err
	}
	if readable[0].To < end {
		r.leaveOut("transaction", name, fmt.Sprintf("the newest records of '%s', until an open Kafka transaction ends", name))
	}
	wanted, err := r.wanted(part, readable[0])
	if err != nil {
		return nil, err
	}
	floor := r.Store.Floor(sh)
	searched, err := r.searchedFrom(sh, floor)
	for _, w := range wanted {
		if to := min(w.To, searched); w.From < to {
			if live, _ := r.Store.LiveBetween(sh, w.From, to); live > 0 {
				r.leaveOut("bucket", name, fmt.Sprintf("records of '%s' in the bucket, which is searched only on request", name))
			}
			w.From = to
		}
		for _, to := range []int64{floor, r.Store.LocalFrom(sh), w.To} {
			if to = min(to, w.To); w.From < to {
				ranges, w.From = append(ranges, logstore.Range{From: w.From, To: to}), to
			}
		}
	}
	return ranges, err
}

// searchedFrom returns the lowest offset that the trace may read. Even the newest records of a
// direct topic may be in objects.
func (r *traceRanges) searchedFrom(sh logstore.Shard, floor int64) (int64, error) {
	if r.withBucket || floor == 0 {
		return 0, nil
	}
	if !r.topic.WritesDirect() {
		return floor, nil
	}
	recent, err := atTime(r.Now().Add(-directRecent).UnixMilli())(r.call, sh)
	if r.survive(err, r.topic.Name) {
		return floor, nil
	}
	return min(recent, floor), err
}

func (r *traceRanges) wanted(part int, all logstore.Range) (ranges []logstore.Range, err error) {
	if r.at.since == 0 || !r.topic.MayHoldSettled() { // in such a queue, every record is unconsumed
		return []logstore.Range{all}, nil
	}
	recent, err := atTime(r.at.since)(r.call, r.topic.Shards[part])
	if r.survive(err, r.topic.Name) {
		recent, err = r.Store.Floor(r.topic.Shards[part]), nil
	}
	if err != nil || recent <= all.From {
		return []logstore.Range{all}, err
	}
	if r.unread == nil {
		if err := r.findReaders(); err != nil {
			return nil, err
		}
	}
	rest := logstore.Range{From: max(all.From, min(recent, r.unread[part], all.To)), To: all.To}
	if r.layouts != nil {
		for run := range r.layouts[part].Runs(logstore.Range{From: all.From, To: rest.From}) {
			if last := len(ranges) - 1; run.State != queue.StateSettled && last >= 0 && ranges[last].To == run.From {
				ranges[last].To = run.To
			} else if run.State != queue.StateSettled {
				ranges = append(ranges, run.Range)
			}
		}
	}
	return append(ranges, rest), nil
}

func (r *traceRanges) findReaders() error {
	t := r.topic
	groups, err := r.readers.groupsOf(t)
	if err != nil {
		return err
	}
	places, err := r.Sessions.Places(t, t.Shards, r.maySeeSession)
	if err != nil {
		return err
	}
	r.unread = make([]int64, len(t.Shards))
	for part := range r.unread {
		r.unread[part] = math.MaxInt64
		for _, p := range places {
			r.unread[part] = min(r.unread[part], p.Offsets[part])
		}
	}
	for _, g := range groups {
		for part, p := range r.progress(g, t).Partitions {
			r.unread[part] = min(r.unread[part], p.Committed)
		}
	}
	layouts, err := r.readers.layoutsOf(t, "")
	if err == nil && t.MovedTo == "" && isTakenFrom(t, layouts) {
		r.layouts = layouts
	}
	return err
}
