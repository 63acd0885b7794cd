package audit

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
)

func TestFloodsAreCountedAndChangesAreNeverLimited(t *testing.T) {
	t.Parallel()
	const events = 3 * linesMax
	for name, c := range map[string]struct {
		event func(n string) Event
		lines int
	}{
		"changes":          {func(string) Event { return Event{Outcome: Success} }, events},
		"browsed queues":   {func(n string) Event { return Event{Object: n, Outcome: Success, Mode: Folded} }, events},
		"one user":         {func(string) Event { return Event{Outcome: Success, Mode: Bounded} }, 2},
		"temporary queues": {func(n string) Event { return Event{Object: n, Outcome: Success, Mode: Bounded} }, linesOfUserMax + 2},
		"guessed names":    {func(n string) Event { return Event{Actor: Actor{User: n}, Outcome: Refused} }, linesOfAddressMax + 2},
		"many addresses":   {func(n string) Event { return Event{Actor: Actor{Address: n}, Outcome: Refused} }, linesMax + 2},
		"a fleet":          {func(n string) Event { return Event{Actor: Actor{User: n}, Outcome: Success, Mode: Bounded} }, linesMax + 2},
	} {
		var lines, total int
		var last Event
		l := NewLog(func(e Event, count int) { lines, total, last = lines+1, total+count, e })
		for range 2 {
			lines, total = 0, 0
			for i := range events {
				l.add(c.event(strconv.Itoa(i)))
			}
			l.add(Event{Actor: Actor{User: "ann"}, Action: "other", Outcome: Refused})
			if last.User != "ann" {
				t.Errorf("%s hide another action", name)
			}
			if l.Flush(); lines != c.lines+1 || total != events+1 {
				t.Errorf("%s: %d lines count %d events", name, lines, total)
			}
		}
	}
}

func TestAnInterruptedChangeIsNoFailure(t *testing.T) {
	t.Parallel()
	var got []Outcome
	ctx := Trail{Log: NewLog(func(e Event, _ int) { got = append(got, e.Outcome) })}.Attach(t.Context())
	for _, err := range []error{nil, logstore.ErrConflict, context.Canceled, errors.New("in use")} {
		From(ctx).Record(Event{}, err)
	}
	if !slices.Equal(got, []Outcome{Success, Unknown, Failure}) {
		t.Error(got)
	}
}

func TestEachOutcomeOfACommitIsCountedOnce(t *testing.T) {
	t.Parallel()
	for _, err := range []error{nil, context.Canceled, errors.New("disk full")} {
		total := 0
		l := NewLog(func(_ Event, count int) { total += count })
		ctx := Trail{Log: l}.Attach(t.Context())
		Object{Kind: "queue", Name: "q"}.Record(ctx, "delete", nil, err)
		OnError(ctx, "queue.delete", "", "q", &err)
		l.Flush()
		if total != 1 {
			t.Errorf("%v is counted %d times", err, total)
		}
	}
}

func TestAnAdministrativeRequestIsRecordedForAPrivateObject(t *testing.T) {
	t.Parallel()
	var got []string
	trail, o := Trail{Log: NewLog(func(e Event, _ int) { got = append(got, e.Action) })}, Object{Kind: "queue", IsPrivate: true}
	o.Record(trail.Attach(t.Context()), "delete", nil, nil)
	o.Record(trail.ForRequests().Attach(t.Context()), "purge", nil, nil)
	if !slices.Equal(got, []string{"queue.purge"}) {
		t.Error(got)
	}
}
