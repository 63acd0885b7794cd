package stats

import (
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestHistoryFillsTheStepsBetweenRounds(t *testing.T) {
	t.Parallel()
	var h queueRounds
	id, start := topic.ID{1}, time.Now()
	if got := h.of(id).Ready; got == nil || len(got) > 0 {
		t.Errorf("before the first round, the past is %v", got)
	}
	h.add(start, []queuePoint{{id: id, ready: 1}})
	h.add(start.Add(SampleStep), nil)
	h.add(start.Add(4*SampleStep+time.Second), []queuePoint{{id: topic.ID{2}, ready: 9}, {id: id, ready: 3}})
	if got, want := h.of(id).Ready, []float64{1, 0, 3, 3, 3}; !slices.Equal(got, want) {
		t.Errorf("the past is %v, want %v", got, want)
	}
}

func TestHistoryKeepsOnlyTheLastRoundsOfTheBusiestQueues(t *testing.T) {
	t.Parallel()
	var h queueRounds
	idOf := func(n int) topic.ID { return topic.ID{byte(n), byte(n >> 8)} }
	const rounds, queues = HistoryMax + 5, 2 * historyQueues
	start := time.Now()
	for round := range rounds {
		var points []queuePoint
		for n := 1; n <= queues; n++ {
			points = append(points, queuePoint{id: idOf(n), messages: int64(n), ready: int64(n)})
		}
		if round >= rounds-2 {
			points[0].out = queues
		}
		h.add(start.Add(time.Duration(round)*SampleStep), points)
	}
	if len(h.all) != HistoryMax || cap(h.all[0].points) >= queues {
		t.Errorf("%d rounds have room for %d queues", len(h.all), cap(h.all[0].points))
	}
	for n, want := range map[int]int{queues: HistoryMax, 1: 2, 2: 0} {
		if got := h.of(idOf(n)).Ready; len(got) != want || slices.Contains(got, 0) {
			t.Errorf("queue %d has the past %v, want %d samples", n, got, want)
		}
	}
}
