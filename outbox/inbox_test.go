package outbox_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

// once handles an id in a transaction of its own, and reports whether the work ran.
func (f *fixture) once(inbox *outbox.Inbox[any], id string) (ran bool) {
	f.Helper()
	check(f, f.db.Transact(f.ctx, func(tx any) (err error) {
		ran, err = inbox.Once(f.ctx, tx, id, func() error { return nil })
		return err
	}))
	return ran
}

func TestAnIDIsHandledOnceByEachConsumer(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		other, err := outbox.NewInbox(f.db, strings.Repeat("c", 255), outbox.InboxOptions{})
		check(f, err)
		long := strings.Repeat("x", 1000)
		ids := []string{"a", "A", "a ", "ä", "a\x00", "\xff", "\xfe", long[:255], long + "1", long + "2"}
		for _, want := range []bool{true, false} {
			for _, id := range ids {
				if f.once(f.inbox, id) != want || f.once(other, id) != want {
					f.Fatalf("the work for %.20q should have run: %v", id, want)
				}
			}
		}
		if c := f.inbox.Counters(); c != (outbox.InboxCounters{Handled: 10, Duplicates: 10}) {
			f.Fatalf("the counters are %+v", c)
		}
	})
}

func TestFailedWorkLeavesNothingEvenIfTheCallerCommits(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		check(f, f.db.Transact(f.ctx, func(tx any) error {
			ran, err := f.inbox.Once(f.ctx, tx, "outer", func() error {
				_, err := f.inbox.Once(f.ctx, tx, "inner", func() error { return f.note(tx, "undone") })
				check(f, err)
				return f.db.Exec(f.ctx, tx, "INSERT INTO notes VALUES (NULL)")
			})
			if ran || err == nil {
				f.Fatal(ran, err)
			}
			return f.note(tx, "kept")
		}))
		equal(f, f.notes(), "kept")
		equal(f, []bool{f.once(f.inbox, "outer"), f.once(f.inbox, "inner")}, true, true)
	})
}

// The first two winners of the race roll back, so those that wait for them must run the work.
func TestRacingDeliveriesTakeEffectOnce(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		var begun, runs atomic.Int64
		var all sync.WaitGroup
		for range 6 {
			all.Go(func() {
				begun.Add(1)
				err := f.inbox.Handle(f.ctx, "id", func(tx any) error {
					for begun.Load() < 6 {
						time.Sleep(time.Millisecond)
					}
					if err := f.note(tx, "done"); err != nil || runs.Add(1) > 2 {
						return err
					}
					return errors.New("not yet")
				})
				if err != nil {
					f.Error(err)
				}
			})
		}
		all.Wait()
		equal(f, f.notes(), "done")
		if c := f.inbox.Counters(); c.Handled != 1 || c.Duplicates != 5 {
			f.Fatalf("the counters are %+v", c)
		}
	})
}

func TestIDsExpire(t *testing.T) {
	onEachDatabase(t, func(f *fixture) {
		brief, err := outbox.NewInbox(f.db, "brief",
			outbox.InboxOptions{Keep: time.Millisecond, CleanBatch: 2, CleanInterval: 10 * time.Millisecond})
		check(f, err)
		for _, id := range strings.Fields("a b c d e") {
			f.once(brief, id)
			f.once(f.inbox, id)
		}
		f.background(func(ctx context.Context) error { brief.Clean(ctx); return nil })
		f.await("five ids are removed", func() bool { return brief.Counters().Removed == 5 })
		equal(f, []bool{f.once(brief, "a"), f.once(f.inbox, "a")}, true, false)
	})
}
