package ledger

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/e2e/sim/polylog"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestMain(m *testing.M) { polylog.Main(m) }

const (
	histories = 8
	steps     = 60
	subjects  = 2 // the topics that a history uses at a time

	// patience is how long a step waits for what should happen at once. The plays of a shrinking
	// history wait less, because most of them wait in vain.
	patience          = 30 * time.Second
	shrinkingPatience = time.Second
	shrinkingTime     = 90 * time.Second
)

// operation is something that a client or an operator does. It does nothing where it makes no
// sense, so that every part of a history is a history too.
type operation struct {
	weight int
	do     func(*subject, step) error
}

var operations = []operation{
	{4, (*subject).declare},
	{8, (*subject).publish},
	{5, (*subject).produce},
	{2, declared((*subject).publishMQTT)},
	{6, (*subject).transact},
	{3, (*subject).commit},
	{2, (*subject).abort},
	{4, declared((*subject).get)},
	{2, declared((*subject).requeue)},
	{2, declared((*subject).consume)},
	{3, declared((*subject).send10)},
	{2, declared((*subject).receive10)},
	{3, (*subject).share},
	{2, declared((*subject).addGroup)},
	{1, declared((*subject).addSession)},
	{2, (*subject).readAll},
	{4, declared((*subject).move)},
	{3, (*subject).readMoved},
	{2, (*subject).deleteMovedGroup},
	{2, (*subject).moveBack},
	{2, (*subject).bind},
	{2, (*subject).publishLocally},
	{1, declared((*subject).grow)},
	{2, declared((*subject).purge)},
	{2, (*subject).deleteIfEmpty},
	{1, (*subject).deleteIfUnused},
	{1, (*subject).delete},
	{1, func(s *subject, _ step) error { return s.restart("restart", s.broker.Stop) }},
	{1, func(s *subject, _ step) error { return s.restart("kill -9 and start", s.broker.Kill) }},
}

// declared returns an operation that first declares the queue, if nobody has.
func declared(do func(*subject, step) error) func(*subject, step) error {
	return func(s *subject, st step) error {
		if s.kind == nil {
			if err := errors.Join(s.declare(st), s.check()); err != nil {
				return err
			}
		}
		return do(s, st)
	}
}

// step is an operation with all that it may choose.
type step struct {
	operation
	subject  int
	kind     *kind // of a queue that it declares
	n        int   // messages
	priority uint8 // 0: none
}

func drawHistory(random *rand.Rand) []step {
	var weighted []operation
	for _, o := range operations {
		weighted = append(weighted, slices.Repeat([]operation{o}, o.weight)...)
	}
	history := make([]step, steps)
	for i := range history {
		history[i] = step{
			operation: weighted[random.IntN(len(weighted))], subject: random.IntN(subjects),
			kind: &kinds[random.IntN(len(kinds))], n: 1 + random.IntN(4), priority: []uint8{0, 0, 1, 9}[random.IntN(4)],
		}
	}
	return history
}

// outcome is what a play of a history has done, and why it ended early.
type outcome struct {
	lines []string
	steps int // that were begun
	packs int // that the steps have written
	err   error
	log   string // the broker's
}

func (o outcome) String() string {
	return fmt.Sprintf("%v, after these steps:\n  %s", o.err, strings.Join(o.lines, "\n  "))
}

// shrink leaves out parts of a failed history for as long as it fails in the same way.
func shrink(history []step, failed outcome, play func([]step) outcome) outcome {
	first, ok := errors.AsType[*fault](failed.err)
	if !ok {
		return failed
	}
	history = history[:failed.steps]
	deadline := time.Now().Add(shrinkingTime)
	try := func(shorter []step) bool {
		if len(shorter) == len(history) || time.Now().After(deadline) {
			return false
		}
		o := play(shorter)
		f, ok := errors.AsType[*fault](o.err)
		if ok = ok && f.format == first.format; ok {
			history, failed = shorter[:o.steps], o
		}
		return ok
	}
	for subject := range subjects {
		try(slices.DeleteFunc(slices.Clone(history), func(st step) bool { return st.subject == subject }))
	}
	for size := max(len(history)/2, 1); size > 0; size /= 2 {
		for at := 0; at < len(history); {
			if !try(slices.Concat(history[:at], history[min(at+size, len(history)):])) {
				at += size
			}
		}
	}
	return failed
}

func TestEveryConfirmedMessageIsAccountedFor(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(histories) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			t.Parallel()
			seed.Tell(t, s)
			sim.Seeded(t, s)
			history := drawHistory(rand.New(rand.NewPCG(s, 0)))
			where := local
			if seed.Soaking() && s%2 == 0 { // which records are remote depends on timing
				where = tiered
			} else if s%4 == 1 {
				where = direct
			}
			o := play(t.Context(), history, patience, where)
			if o.err == nil && where == direct && o.packs == 0 && !seed.Soaking() { // a new seed may write none
				t.Error("no pack was written")
			}
			if o.err == nil {
				t.Logf("played:\n  %s", strings.Join(o.lines, "\n  "))
				return
			}
			t.Errorf("%v\nThe broker printed:\n%s", o.err, o.log)
			t.Log(shrink(history, o, func(h []step) outcome { return play(t.Context(), h, shrinkingPatience, where) }))
		})
	}
}

func TestShrinkingKeepsOnlyTheStepsThatCauseTheFault(t *testing.T) {
	t.Parallel()
	history := drawHistory(seed.Rand(t))
	history[7].n, history[31].n = -1, -2
	fake := func(h []step) (o outcome) {
		sum := 0
		for _, st := range h {
			o.steps, o.lines, sum = o.steps+1, append(o.lines, fmt.Sprint(st.n)), sum+min(st.n, 0)
			if sum == -3 {
				o.err = faultf("both")
				return o
			}
		}
		o.err = faultf("another fault")
		return o
	}
	if got := shrink(history, fake(history), fake); !slices.Equal(got.lines, []string{"-1", "-2"}) {
		t.Errorf("shrunk to %v", got)
	}
}
