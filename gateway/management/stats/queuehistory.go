package stats

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// historyQueues is how many queues a round of sampling keeps for plots. That bounds the history
// of all queues at 6 MB.
const historyQueues = 1000

// QueueHistory holds a queue's samples. All series have the same length, and their last values are
// the newest.
type QueueHistory struct {
	StepMillis     int64     `json:"step_ms"`
	Ready          []float64 `json:"ready"`
	Unacknowledged []float64 `json:"unacknowledged"`
	In             []float64 `json:"in_rate"`
	Out            []float64 `json:"out_rate"`
}

// queuePoint is a queue's sample in one round. Only the field out differs between nodes.
type queuePoint struct {
	id                              topic.ID
	messages, ready, unacknowledged int64
	in, out                         float32
}

func pointOf(t *topic.Topic, d queue.Depth, rates []float64) queuePoint {
	out := outRatesOf(rates).of(t)
	return queuePoint{t.ID, d.Messages(), d.Ready, d.Unacknowledged, float32(entry(rates, StatAppended)), float32(out)}
}

// weight returns the number of messages that the queue has held or moved within a step.
func (p queuePoint) weight() float32 {
	return float32(p.messages) + (p.in+p.out)*float32(SampleStep.Seconds())
}

// queueRound holds one round's samples of the queues that were not both empty and idle.
type queueRound struct {
	at     time.Time
	points []queuePoint // sorted by ID
	isCut  bool         // the least active queues were dropped, so a queue without a sample is unknown
}

func (p queuePoint) compareID(id topic.ID) int { return bytes.Compare(p.id[:], id[:]) }

func (r queueRound) find(id topic.ID) (_ queuePoint, isKnown bool) {
	if at, found := slices.BinarySearchFunc(r.points, id, queuePoint.compareID); found {
		return r.points[at], true
	}
	return queuePoint{}, !r.isCut
}

// queueRounds holds the last HistoryMax rounds, the oldest first. It is safe for concurrent use.
type queueRounds struct {
	mu  sync.Mutex
	all []queueRound
}

func (h *queueRounds) add(at time.Time, points []queuePoint) {
	isCut := len(points) > historyQueues
	if isCut {
		slices.SortFunc(points, func(a, b queuePoint) int { return cmp.Compare(b.weight(), a.weight()) })
		points = points[:historyQueues]
	}
	slices.SortFunc(points, func(a, b queuePoint) int { return a.compareID(b.id) })
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(slices.Delete(h.all, 0, max(len(h.all)+1-HistoryMax, 0)), queueRound{at, slices.Clone(points), isCut})
}

// of returns a queue's history, back to the first round in which it is unknown. With many queues,
// the rounds are more than a step apart, and each round then fills the steps since the last.
func (h *queueRounds) of(id topic.ID) *QueueHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	var points []queuePoint // the newest first
	for i, r := range slices.Backward(h.all) {
		p, isKnown := r.find(id)
		if !isKnown {
			break
		}
		steps := len(points) + 1
		if i > 0 {
			steps = int(h.all[len(h.all)-1].at.Sub(h.all[i-1].at).Round(SampleStep) / SampleStep)
		}
		for len(points) < min(steps, HistoryMax) {
			points = append(points, p)
		}
	}
	series := func(value func(queuePoint) float32) []float64 {
		values := make([]float64, 0, len(points))
		for _, p := range slices.Backward(points) {
			values = append(values, RoundRate(float64(value(p))))
		}
		return values
	}
	return &QueueHistory{
		StepMillis:     SampleStep.Milliseconds(),
		Ready:          series(func(p queuePoint) float32 { return float32(p.ready) }),
		Unacknowledged: series(func(p queuePoint) float32 { return float32(p.unacknowledged) }),
		In:             series(func(p queuePoint) float32 { return p.in }),
		Out:            series(func(p queuePoint) float32 { return p.out }),
	}
}

// HistoryOf returns a queue's history, with the deliveries of all nodes. It aligns the nodes'
// series at their ends, so their clocks do not matter.
func (c *Reader) HistoryOf(t *topic.Topic) *QueueHistory {
	reports := c.Ask(Question{QueueHistory: &t.ID})
	own := reports[0].QueueHistory
	for _, r := range reports[1:] {
		if r.QueueHistory == nil {
			continue
		}
		for back, out := 1, r.QueueHistory.Out; back <= min(len(out), len(own.Out)); back++ {
			at := len(own.Out) - back
			own.Out[at] = RoundRate(own.Out[at] + out[len(out)-back])
		}
	}
	return own
}

// DepthSample is a queue's depth at one time.
type DepthSample struct {
	At                              time.Time
	Messages, Ready, Unacknowledged int64
}

// DepthSamples returns a queue's current depth, followed by ever older samples. They are at least
// min(step, age) apart, and go back until they span age, or as far as the history reaches.
func (st *Stats) DepthSamples(t *topic.Topic, current queue.Depth, age, step time.Duration) []DepthSample {
	now, h := st.Now(), &st.samples.rounds
	all := []DepthSample{{now, current.Messages(), current.Ready, current.Unacknowledged}}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range slices.Backward(h.all) {
		if now.Sub(all[len(all)-1].At) >= age || r.at.UnixMilli() < t.Created {
			break
		}
		if p, isKnown := r.find(t.ID); isKnown && all[len(all)-1].At.Sub(r.at) >= min(step, age) {
			all = append(all, DepthSample{r.at, p.messages, p.ready, p.unacknowledged})
		}
	}
	return all
}
