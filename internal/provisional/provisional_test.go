package provisional

import (
	"reflect"
	"testing"
	"time"
)

const start = 1_700_000_000_000

func at(ms int64) time.Time { return time.UnixMilli(start + ms) }

func TestAReportCoversAdmittedOffersOnly(t *testing.T) {
	var g Gate
	if !g.Admit(at(0), 1, 3, 5, start) || g.Admit(at(0), 1, 6, 6, start-1000) {
		t.Error("a fresh offer must be admitted, and an old one must not")
	}
	if got, want := g.Report(at(500), false), (Report{Next: 6, Cutoff: start - 500}); !reflect.DeepEqual(got, want) {
		t.Errorf("the report is %+v, want %+v", got, want)
	}
	g.Report(at(0), false)
	if g.Admit(at(0), 1, 7, 7, start-500) {
		t.Error("a step of the clock breaks the promise of the earlier report")
	}
}

func TestOffersAssignedDuringAStallAreNotAdmitted(t *testing.T) {
	for name, stall := range map[string]func(*Gate){
		"a pause":            func(g *Gate) { g.Tick(at(-1000)) },
		"missing heartbeats": func(g *Gate) { g.Report(at(-1000), false) },
		"a partition":        func(g *Gate) { g.Report(at(0), true) },
		"a clock set back":   func(g *Gate) { g.Report(at(3_600_000), false) },
	} {
		var g Gate
		tooEarly := g.Recover()
		stall(&g)
		g.Report(at(0), false)
		if tooEarly(0); g.Admit(at(0), 1, 1, 1, start) {
			t.Errorf("%s goes unnoticed", name)
		}
		if g.Recover()(5); g.Admit(at(0), 1, 4, 5, start) || !g.Admit(at(0), 1, 5, 5, start) {
			t.Errorf("after %s, only the offers from 5 on must be admitted", name)
		}
	}
}

func TestAReportNamesTheQueuesThatAreBehind(t *testing.T) {
	var g Gate
	for offset, queue := range []uint64{1, 2, 1, 3, 4, 5} {
		g.Arrive(queue, int64(offset))
	}
	g.Admit(at(0), 1, 0, 0, start)
	g.Forget(2, 1)
	g.Admit(at(0), 3, 3, 3, start-1000) // too old
	g.Admit(at(0), 4, 4, 4, start)
	r := g.Report(at(0), false)
	if !reflect.DeepEqual(r.Behind, map[uint64]int64{1: 1, 3: 3}) || r.Lowest() != 1 || r.NextOf(3) != 3 || r.NextOf(4) != 5 {
		t.Errorf("the report is %+v", r)
	}
}

func TestAReportIsBounded(t *testing.T) {
	var g Gate
	const last = 2 * behindMax
	for i := range last + 1 {
		g.Arrive(uint64(i), int64(i))
	}
	g.Admit(at(0), last, last, last, start)
	if r := g.Report(at(0), false); len(r.Behind) != behindMax || r.NextOf(behindMax-1) != behindMax-1 {
		t.Errorf("the report has %d queues, want the oldest %d", len(r.Behind), behindMax)
	}
}
