package schedule

import (
	"testing"
	"time"
)

func TestTheRingNamesTheNextStep(t *testing.T) {
	var r Ring
	r.Add(Member{Name: "b", Consumers: 2}, true)
	if step, _ := r.Next(Turn{}); step != TakeAlone {
		t.Errorf("a lone node has step %d", step)
	}
	r.Add(Member{Name: "a", Consumers: 5, IsOut: true}, false)
	if step, _ := r.Next(Turn{}); step != TakeRacing {
		t.Errorf("the ring's only member has step %d", step)
	}
	r.Add(Member{Name: "c", Consumers: 1}, false)
	for last, want := range map[Turn]Step{
		{"", 1, 0}: BeginRound, {"c", 1, 0}: BeginRound, {"a", 1, 0}: ContinueRound, {"b", 1, 1}: ContinueRound,
		{"b", 1, 0}: AwaitTurn, {"b", TakeMax, 0}: AwaitOrJoin,
	} {
		if step, _ := r.Next(ParseTurn(last.Value())); step != want {
			t.Errorf("after %v the step is %d, want %d", last, step, want)
		}
	}
	if got := string(r.Begin(10).Value()); got != "\x01\x03\x02b" {
		t.Errorf("a round of ten messages for three consumers is stored as %q", got)
	}
}

func TestTheNodeWithMostLossesGoesFirst(t *testing.T) {
	var r Race
	for i, step := range []struct {
		Outcome
		ms time.Duration
	}{{Won, 3}, {Lost, 1}, {Lost, 0}, {Won, 3}, {Uncontested, 0}} {
		r.Note(step.Outcome, 24*time.Millisecond)
		if got := r.Pause(false); got != step.ms*time.Millisecond {
			t.Errorf("pause %d is %v, want %d ms", i, got, step.ms)
		}
	}
}

func TestABurstIsLeftToTheTurnsOnceForEachOpening(t *testing.T) {
	var d OnAppendControl
	for range 2 {
		if d.Yields(0, true) || d.Yields(5, false) || !d.Yields(5, true) || d.Yields(5, true) {
			t.Error("only the first burst with rivals must delay the opening")
		}
		if d.Observe(true, false) || !d.Observe(false, false) {
			t.Error("only the closing of the desk must begin a cooldown")
		}
	}
}

func TestABacklogIsRequestedOnlyIfThatClearsIt(t *testing.T) {
	var d OnAppendControl
	d.NoteRequest(7)
	for b, want := range map[Backlog]bool{
		{Waiting: 40, Credit: 40}:                    false,
		{Waiting: 41, Credit: 40}:                    true,
		{Waiting: 40, Credit: 40, HasRequests: true}: true,
		{Waiting: 1, Credit: 40, Cursor: 7}:          true,
	} {
		if d.MustTake(b) != want {
			t.Errorf("%+v is taken: %v", b, !want)
		}
	}
}

func TestOnlyShortAndPredictableJobsArePreclaimed(t *testing.T) {
	for _, c := range []struct{ usual, longest, want int }{{20, 30, 3}, {60, 70, 2}, {100, 150, 1}, {100, 151, 0}, {20, 100, 0}} {
		var j Jobs
		for range TrustedFrom - 1 {
			j.Note(time.Duration(c.usual) * time.Millisecond)
		}
		if j.Target() > 0 {
			t.Errorf("%+v: the worker is trusted too early", c)
		}
		j.Note(time.Duration(c.longest) * time.Millisecond)
		if got := j.Target(); got != c.want {
			t.Errorf("%+v: %d messages are preclaimed", c, got)
		}
	}
}

func TestALongJobStopsPreclaimsForAWhile(t *testing.T) {
	var w Workload
	w.Note(longJob + 1)
	for i := range probation {
		if w.Allows(1000, 1) {
			t.Fatalf("they resume after %d jobs", i)
		}
		w.Note(longJob)
	}
	if !w.Allows(1000, 1) || w.Allows(1000, 200) {
		t.Error("they must resume, and only for a long backlog")
	}
}
