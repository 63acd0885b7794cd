package stats

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// SampleStep is the time between two samples, and so the time over which a rate is measured.
	SampleStep = 5 * time.Second
	// The pause after a round of samples is samplingRest times the round's duration, and at most
	// sampleStepMax.
	samplingRest  = 200
	sampleStepMax = time.Minute
	// HistoryMax is how many samples of a node or a queue are kept for plots.
	HistoryMax = 120
	// ManyQueues is the number above which totals come from the last sample.
	ManyQueues = 2000
)

// These are the indexes of a queue's statistics. The first ones come from the log, and are the same
// on all nodes. They are followed by a node's own topic.Counts, and by the topic's OtherCounts and
// UnstoredReplies.
const (
	StatAppended = iota
	statMessages
	statReady
	statUnacknowledged
	StatCounts

	statSentByMQTT   = StatCounts + int(topic.Events)
	statTakenByShare = statSentByMQTT + 1
	statUnstored     = statTakenByShare + 1
)

func pauseAfter(cost time.Duration) time.Duration {
	return min(max(samplingRest*cost, SampleStep), sampleStepMax)
}

type Place struct{ Vhost, Name string }

type samples struct {
	queues    meter[topic.ID]
	exchanges meter[Place]
	node      meter[string]
	rounds    queueRounds
	cost      tick.Cost // the cost of one round over the queues
	groups    groupRounds
	totals    atomic.Pointer[sampledTotals] // nil before the first round, and after one that failed

	mu      sync.Mutex
	history map[string][]float64 // oldest first
	until   time.Time
}

type sampledTotals struct {
	all     tally
	byVhost map[string]*tally
	stats   map[string]*reading // the totals of this node's queue statistics, by vhost

	capacities map[topic.ID]capacity // only for the queues that have consumers
}

func queueStatistics(dst []int64, t *topic.Topic, d queue.Depth) []int64 {
	counts := t.Counts()
	dst = append(append(dst, d.Appended, d.Messages(), d.Ready, d.Unacknowledged), counts[:]...)
	mqtt, share := t.OtherCounts()
	return append(dst, mqtt, share, t.UnstoredReplies())
}

func noStats() *reading {
	const n = statUnstored + 1
	return &reading{Values: make([]int64, n), Rates: make([]float64, n)}
}

// SampleQueues samples all queues and exchanges, and returns the delay before the next call. One
// goroutine calls it.
func (st *Stats) SampleQueues(ctx context.Context) (time.Duration, error) {
	began, s := st.Now(), &st.samples
	s.exchanges.sampleAll(began, func(note func(Place, []int64) []float64) {
		for _, c := range st.ExchangeCounts() {
			note(Place{c.Namespace, c.Name}, []int64{c.In, c.Out})
		}
	})
	all, err := st.Topics.All()
	var queueStats *queue.Census
	if err == nil {
		queueStats, err = st.Queues.Census(ctx)
	}
	if err != nil {
		s.totals.Store(nil) // requests then count for themselves, and report the error
		return SampleStep, nil
	}
	totals := &sampledTotals{byVhost: map[string]*tally{}, stats: map[string]*reading{}, capacities: map[topic.ID]capacity{}}
	before := cmp.Or(s.totals.Load(), new(sampledTotals))
	var points []queuePoint
	s.queues.sampleAll(began, func(note func(topic.ID, []int64) []float64) {
		var stats []int64
		for _, t := range all {
			if t.Internal {
				continue
			}
			d, sum := queueStats.Of(t), totals.byVhost[t.Namespace]
			if sum == nil {
				sum = new(tally)
				totals.byVhost[t.Namespace], totals.stats[t.Namespace] = sum, noStats()
			}
			if d.Consumers > 0 {
				totals.capacities[t.ID] = before.capacities[t.ID].with(d)
			}
			stats = queueStatistics(stats[:0], t, d)
			rates := note(t.ID, stats)
			sum.add(TallyOf(t, d, rates))
			if p := pointOf(t, d, rates); p.weight() > 0 {
				points = append(points, p)
			}
			ofVhost := totals.stats[t.Namespace]
			for i, value := range stats {
				ofVhost.Values[i] += value
				ofVhost.Rates[i] += entry(rates, i)
			}
		}
	})
	for _, sum := range totals.byVhost {
		totals.all.add(*sum)
	}
	s.totals.Store(totals)
	s.rounds.add(began, points)
	return pauseAfter(s.cost.After(st.Now().Sub(began))), nil
}

// ForgetVhost takes a deleted vhost out of the last sample.
func (st *Stats) ForgetVhost(name string) {
	if old := st.samples.totals.Load(); old != nil {
		rest := *old
		rest.byVhost, rest.stats = maps.Clone(old.byVhost), maps.Clone(old.stats)
		delete(rest.byVhost, name)
		delete(rest.stats, name)
		st.samples.totals.CompareAndSwap(old, &rest)
	}
}

func (st *Stats) ExchangeCounts() []exchange.Count {
	st.Router.Refresh()
	vhosts := map[string]bool{}
	for _, v := range st.Table.Vhosts() {
		vhosts[v.Name] = true
	}
	return st.Router.Counts(func(vhost string) bool { return vhosts[vhost] })
}

// SampleNode samples this node's own statistics, and returns the delay before the next call. One
// goroutine calls it.
func (st *Stats) SampleNode(context.Context) (time.Duration, error) {
	n, now, s := st.Cluster.Self(false), st.Now(), &st.samples
	s.node.sampleAll(now, func(note func(string, []int64) []float64) {
		for name, count := range n.Counters {
			note(name, []int64{count})
		}
	})
	latest := map[string]float64{"mem_used": float64(n.MemoryUsed), "disk_used": float64(n.DiskUsed)}
	if totals := s.totals.Load(); totals != nil {
		latest["backlog"] = float64(totals.all.Backlog)
	}
	for _, protocol := range []string{"amqp", "kafka", "mqtt", "stomp"} {
		for _, name := range []string{protocol + "_in", protocol + "_out"} {
			if _, isServed := n.Counters[name]; isServed {
				latest[name] = entry(s.node.rates(name), 0)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = now
	if s.history == nil {
		s.history = map[string][]float64{}
	}
	for name, value := range latest {
		series := s.history[name]
		s.history[name] = append(series[max(len(series)+1-HistoryMax, 0):], value)
	}
	return SampleStep, nil
}

// copyHistory returns the series, and the time of their last samples.
func (s *samples) copyHistory() (map[string][]float64, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := maps.Clone(s.history)
	for name, series := range all {
		all[name] = slices.Clone(series)
	}
	return all, s.until
}
