package stats

import (
	"fmt"
	"testing"
)

func TestOnlyAGroupWhoseLowsRiseFallsBehind(t *testing.T) {
	t.Parallel()
	const busy = 500 // records a step, which are 100 a second
	for _, c := range []struct {
		name     string
		steps    int
		arriving float64 // records a step
		lag      func(step int) int
		want     float64
	}{
		{"stopped", 6, busy, func(i int) int { return busy * i }, 100},
		{"just stopped after a long time", 120, busy, func(i int) int { return busy * max(i-108, 0) }, 100},
		{"a tenth too slow", 60, busy, func(i int) int { return busy / 10 * i }, 10},
		{"stopped, with a record every 200 s", 120, 1.0 / 40, func(i int) int { return i / 40 }, 1.0 / 300},
		{"too few samples", 3, busy, func(i int) int { return busy * i }, 0},
		{"commits drift against the samples", 120, busy, func(i int) int { return 4 * i }, 0},
		{"commits every 30 s", 120, busy, func(i int) int { return busy * (i % 6) }, 0},
		{"abandoned on an idle topic", 120, 0, func(int) int { return 1_000_000 }, 0},
		{"stopped, with a burst every 2 min", 120, 10, func(i int) int { return 240 * (i / 24) }, 1.6},
		{"stopped, and its producer a minute ago", 30, 60, func(i int) int { return 100 * min(i, 18) }, 0},
		{"stopped, and its producer 4 min ago", 120, 15, func(i int) int { return 100 * min(max(i-54, 0), 18) }, 0},
		{"stopped, and three bursts have not come", 120, 1, func(i int) int { return 24 * min(i/16, 4) }, 0},
		{"partly caught up, and then idle", 120, 15, func(i int) int { return 100 * min(max(i-40, 0), max(100-i, 10)) }, 0},
		{"keeps its distance after a stop", 120, busy, func(i int) int { return busy * (min(i, 70) + i%2) }, 0},
		{"catching up", 120, busy, func(i int) int { return busy * min(i, 200-i) }, 0},
		{"caught up", 120, busy, func(i int) int { return busy * i * min(119-i, 1) }, 0},
	} {
		var s lagSeries
		for i := range c.steps {
			s = s.with(lagSample{int64(c.lag(i)), int64(c.arriving * float64(i))}, 1)
		}
		if got := s.growth(); got != c.want {
			t.Errorf("%s: the growth is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestIdleGroupsTakeNoRoomFromABusyOne(t *testing.T) {
	t.Parallel()
	var h groupRounds
	busy := GroupName{"/", "busy"}
	for round := range HistoryMax + 5 {
		found := map[GroupName]*followedGroup{busy: {lagSeries{{int64(round), int64(round)}}, round == 0}}
		for i := range historyGroups + 10 {
			found[GroupName{"/", fmt.Sprint(round, ".", i)}] = &followedGroup{series: lagSeries{{1 << 40, 1 << 40}}}
		}
		h.add(found, 1)
	}
	if g := h.followed[busy]; len(h.followed) != historyGroups || g == nil || len(g.series) != HistoryMax {
		t.Errorf("%d groups are followed, and the busy one is %v", len(h.followed), g)
	}
}
