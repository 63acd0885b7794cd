package stats

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// historyGroups is how many groups are tracked, and how many more each round examines to find
// busier ones. Neither the history, of about 2 MB, nor a round's cost therefore grows with the
// number of groups.
const historyGroups = 1000

// GroupHistory holds a group's samples. The last value is the newest.
type GroupHistory struct {
	StepMillis int64   `json:"step_ms"`
	Lag        []int64 `json:"lag"`
	// BehindRate is how fast the group's lag grows, in records per second, if it does.
	BehindRate float64 `json:"behind_rate,omitempty"`
}

// followedGroup is a group whose lag is sampled in each round.
type followedGroup struct {
	series lagSeries // never empty
	isBusy bool      // the group has advanced, or one of its topics is being written
}

// groupRounds holds the tracked groups. Offsets are in the log, so every node computes the same
// lags without querying others. One goroutine samples, and any goroutine may read.
type groupRounds struct {
	mu       sync.Mutex
	followed map[GroupName]*followedGroup

	// Only the sampling goroutine uses these fields.
	until time.Time // the time of the last sample in each series
	seq   uint64    // the log's sequence number at the last round
	next  string    // where the search continues; see group.Coordinator.EachNameFrom
	cost  tick.Cost
}

// SampleGroups samples the lag of groups, and returns the delay before the next call. One goroutine
// calls it.
func (st *Stats) SampleGroups(context.Context) (time.Duration, error) {
	began, h := st.Now(), &st.samples.groups
	steps := max(int(began.Sub(h.until).Round(SampleStep)/SampleStep), 1)
	h.until = began
	seq := st.Store.LastSeq()
	if seq == h.seq { // no lag changes without a transaction
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, g := range h.followed {
			g.series = g.series.with(g.series[len(g.series)-1], steps)
		}
		return SampleStep, nil
	}
	h.seq = seq

	names := map[string][]string{} // keyed by vhost
	for n := range h.followed {    // only this goroutine changes the map
		names[n.Vhost] = append(names[n.Vhost], n.Name)
	}
	h.next = st.Groups.EachNameFrom(h.next, historyGroups, func(vhost, name string) {
		if h.followed[GroupName{vhost, name}] == nil {
			names[vhost] = append(names[vhost], name)
		}
	})
	found := map[GroupName]*followedGroup{}
	for _, vhost := range slices.Sorted(maps.Keys(names)) {
		all, err := st.Groups.SummariesOf(vhost, names[vhost])
		if err != nil {
			continue // a request for the vhost's groups reports the error
		}
		for i := range all {
			found[GroupName{vhost, all[i].Name}] = st.sampleGroup(vhost, &all[i])
		}
	}
	h.add(found, steps)
	return pauseAfter(h.cost.After(st.Now().Sub(began))), nil
}

// sampleGroup returns a group with one sample. As in the group's own view, a partition without a
// committed offset lags by all its records.
func (st *Stats) sampleGroup(vhost string, g *group.Summary) *followedGroup {
	committed := make(map[group.TopicPartition]int64, len(g.Offsets))
	for _, b := range g.Offsets {
		committed[b.TopicPartition] = b.Offset
	}
	var sum lagSample
	isWritten := false
	for _, id := range st.TopicsOfGroup(vhost, g) {
		t, err := st.Topics.FindID(id)
		if err != nil || IsRolledBack(g, id) { // offsets outlive their topic for a while
			continue
		}
		isWritten = isWritten || st.AppendRate(t) > 0
		for i := range t.Shards {
			p := group.TopicPartition{Topic: id, Partition: int32(i)}
			lag, end := st.LagAt(t, i, committed[p])
			if unsettled, isShared := g.Lags[p]; isShared {
				lag = unsettled
			}
			sum.lag, sum.end = sum.lag+lag, sum.end+end
		}
	}
	return &followedGroup{lagSeries{sum}, isWritten}
}

// add appends a round's samples to each group's history, and tracks the busy groups with the
// largest lags.
func (h *groupRounds) add(found map[GroupName]*followedGroup, steps int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for n, g := range found {
		if before := h.followed[n]; before != nil {
			g.series = before.series.with(g.series[0], steps)
			g.isBusy = g.isBusy || g.series.hasMoved()
		}
	}
	h.followed = found
	if len(found) <= historyGroups {
		return
	}
	// A busy group comes before any idle one, however large the lag of an abandoned group is.
	weight := func(n GroupName) int64 {
		g := found[n]
		lag := g.series[len(g.series)-1].lag
		if g.isBusy {
			return 1<<62 + lag
		}
		return lag
	}
	names := slices.SortedFunc(maps.Keys(found), func(a, b GroupName) int {
		return cmp.Or(cmp.Compare(weight(b), weight(a)), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Name, b.Name))
	})
	for _, n := range names[historyGroups:] {
		delete(found, n)
	}
}

// HistoryOfGroup returns a group's history, which is empty unless the group is tracked.
func (st *Stats) HistoryOfGroup(n GroupName) GroupHistory {
	h, past := &st.samples.groups, GroupHistory{StepMillis: SampleStep.Milliseconds(), Lag: []int64{}}
	h.mu.Lock()
	defer h.mu.Unlock()
	if g := h.followed[n]; g != nil {
		for _, s := range g.series {
			past.Lag = append(past.Lag, s.lag)
		}
		past.BehindRate = g.series.growth()
	}
	return past
}

// FallingBehind returns the groups of a vhost that fall behind, each with its lag's growth in
// records per second.
func (st *Stats) FallingBehind(vhost string) map[string]float64 {
	h, all := &st.samples.groups, map[string]float64{}
	h.mu.Lock()
	defer h.mu.Unlock()
	for n, g := range h.followed {
		if n.Vhost != vhost {
			continue
		}
		if rate := g.series.growth(); rate > 0 {
			all[n.Name] = rate
		}
	}
	return all
}

// TopicsOfGroup returns the topics in which a group has committed or that its members subscribe to,
// and the until-read topics that keep their records for it.
func (st *Stats) TopicsOfGroup(vhost string, g *group.Summary) (ids []topic.ID) {
	for _, b := range g.Offsets {
		ids = append(ids, b.Topic)
	}
	seen := map[string]bool{}
	for _, m := range g.Members {
		for _, name := range m.Topics {
			if seen[name] {
				continue
			}
			seen[name] = true
			if t, err := st.Topics.FindKafka(vhost, name); err == nil {
				ids = append(ids, t.ID)
			}
		}
	}
	for _, name := range g.Remembered {
		if t, err := st.Topics.FindKafka(vhost, name); err == nil && t.AckPolicy == topic.UntilRead {
			ids = append(ids, t.ID)
		}
	}
	slices.SortFunc(ids, func(a, b topic.ID) int { return slices.Compare(a[:], b[:]) })
	return slices.Compact(ids)
}

// LagAt returns the number of a partition's records from an offset on, and its end offset. A topic
// that has just been deleted has no records.
func (st *Stats) LagAt(t *topic.Topic, partition int, committed int64) (lag, end int64) {
	sh := t.Shards[partition]
	_, end, err := st.Store.Bounds(sh)
	if err != nil {
		return 0, 0
	}
	lag, _ = st.Store.LiveBetween(sh, min(max(committed, 0), end), end)
	return lag, end
}
