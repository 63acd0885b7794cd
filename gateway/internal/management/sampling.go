package management

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// sampleStep is the time between two samples, and so the time over which a rate is measured.
	sampleStep = 5 * time.Second
	// The pause after a sample of all queues is at least samplingRest times as long as that took,
	// and at most sampleStepMax.
	samplingRest  = 200
	sampleStepMax = time.Minute
	// historyMax is how many samples of a node are kept for plots.
	historyMax = 120
	// manyQueues is the number above which totals come from the last sample.
	manyQueues = 2000
)

// The figures of a queue. The first come from the log, and are the same on all nodes. They are
// followed by a node's own topic.Counts.
const (
	figureAppended = iota
	figureMessages
	figureReady
	figureUnacknowledged
	figureCounts
)

// place names a queue or an exchange.
type place struct{ Vhost, Name string }

// samples is what the sampling has found.
type samples struct {
	queues    meter[topic.ID]
	exchanges meter[place]
	node      meter[string]
	totals    atomic.Pointer[sampledTotals] // nil before the first round, and after one that failed

	mu      sync.Mutex
	history map[string][]float64 // oldest first
	until   time.Time
}

type sampledTotals struct {
	all     tally
	byVhost map[string]*tally
	figures map[string]*reading // the sums of the queues' figures on this node, by vhost
}

func queueFigures(dst []int64, t *topic.Topic, d queue.Depth) []int64 {
	counts := t.Counts()
	return append(append(dst, d.Appended, d.Messages(), d.Ready, d.Unacknowledged), counts[:]...)
}

func noFigures() *reading {
	const n = figureCounts + topic.Events
	return &reading{Values: make([]int64, n), Rates: make([]float64, n)}
}

// SampleQueues samples all queues and exchanges, and returns when it is due again. One goroutine calls it.
func (a *Stats) SampleQueues(ctx context.Context) (time.Duration, error) {
	began, s := a.Now(), &a.samples
	s.exchanges.sampleAll(began, func(note func(place, []int64) []float64) {
		for _, c := range a.exchangeCounts() {
			note(place{c.Namespace, c.Name}, []int64{c.In, c.Out})
		}
	})
	all, err := a.Topics.All()
	var census *queue.Census
	if err == nil {
		census, err = a.Queues.Census(ctx)
	}
	if err != nil {
		s.totals.Store(nil) // a request then counts by itself, and reports the error
		return sampleStep, nil
	}
	totals := &sampledTotals{byVhost: map[string]*tally{}, figures: map[string]*reading{}}
	s.queues.sampleAll(began, func(note func(topic.ID, []int64) []float64) {
		var figures []int64
		for _, t := range all {
			if t.Internal {
				continue
			}
			d, sum := census.Of(t), totals.byVhost[t.Namespace]
			if sum == nil {
				sum = new(tally)
				totals.byVhost[t.Namespace], totals.figures[t.Namespace] = sum, noFigures()
			}
			figures = queueFigures(figures[:0], t, d)
			rates := note(t.ID, figures)
			sum.add(tallyOf(t, d, rates))
			ofVhost := totals.figures[t.Namespace]
			for i, value := range figures {
				ofVhost.Values[i] += value
				ofVhost.Rates[i] += entry(rates, i)
			}
		}
	})
	for _, sum := range totals.byVhost {
		totals.all.add(*sum)
	}
	s.totals.Store(totals)
	return min(max(samplingRest*a.Now().Sub(began), sampleStep), sampleStepMax), nil
}

func (a *Stats) exchangeCounts() []exchange.Count {
	a.Router.Refresh()
	vhosts := map[string]bool{}
	for _, v := range a.Table.Vhosts() {
		vhosts[v.Name] = true
	}
	return a.Router.Counts(func(vhost string) bool { return vhosts[vhost] })
}

// SampleNode samples this node's own figures, and returns when it is due again. One goroutine calls it.
func (a *Stats) SampleNode(context.Context) (time.Duration, error) {
	n, now, s := a.Cluster.Self(false), a.Now(), &a.samples
	s.node.sampleAll(now, func(note func(string, []int64) []float64) {
		for name, count := range n.Counters {
			note(name, []int64{count})
		}
	})
	latest := map[string]float64{"mem_used": float64(n.MemoryUsed), "disk_used": float64(n.DiskUsed)}
	if totals := s.totals.Load(); totals != nil {
		latest["backlog"] = float64(totals.all.backlog)
	}
	for _, protocol := range []string{"amqp", "kafka", "mqtt"} {
		for _, name := range []string{protocol + "_in", protocol + "_out"} {
			if _, isServed := n.Counters[name]; isServed {
				latest[name] = entry(s.node.rates(name), 0)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until = now; s.history == nil {
		s.history = map[string][]float64{}
	}
	for name, value := range latest {
		series := s.history[name]
		s.history[name] = append(series[max(len(series)+1-historyMax, 0):], value)
	}
	return sampleStep, nil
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
