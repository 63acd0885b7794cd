package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

var sqlite = databases[0]

func sqliteWithBusyTimeout(t *testing.T, timeout time.Duration) *fixture {
	return newFixture(t, sqlite, strings.Replace(sqlite.create(t), "60000", fmt.Sprint(timeout.Milliseconds()), 1))
}

// order reads before it writes, which SQLite refuses if another writer comes in between.
func (f *fixture) order() error {
	return f.db.Transact(f.ctx, func(tx any) error {
		if _, err := f.db.Strings(f.ctx, tx, "SELECT count(*) FROM notes"); err != nil {
			return err
		}
		return f.box.Publish(f.ctx, tx, outbox.Message{Topic: "t", Key: "k"})
	})
}

// consumeBacklog handles messages without a pause, and returns once it has begun. Each handler
// holds the write lock for the given time.
func (f *fixture) consumeBacklog(each time.Duration) (handled *atomic.Int64) {
	handled = new(atomic.Int64)
	f.background(func(ctx context.Context) error {
		for ctx.Err() == nil {
			f.inbox.Handle(ctx, outbox.NewID(), func(any) error {
				handled.Add(1)
				time.Sleep(each)
				return nil
			})
		}
		return nil
	})
	f.await("the consumer runs", func() bool { return handled.Load() > 0 })
	return handled
}

// The busy timeout is too short to hide a conflict.
func TestARelayFailsNoTransactionOnSQLite(t *testing.T) {
	t.Parallel()
	for _, process := range []string{"same", "other"} {
		t.Run(process+" process", func(t *testing.T) {
			t.Parallel()
			f := sqliteWithBusyTimeout(t, time.Millisecond)
			relaying := f
			if process == "other" {
				relaying = f.otherProcess(sqlite)
			}
			relaying.relay(new(scripted), relayOptions{PollInterval: time.Millisecond})
			orders := 0
			for ; orders < 300 || relaying.box.Counters().Sent == 0; orders++ {
				check(t, f.order())
			}
			f.awaitSent(orders)
		})
	}
}

func TestAHandlerThatOutlastsTheBusyTimeoutFailsNoTransactionOnSQLite(t *testing.T) {
	t.Parallel()
	f := sqliteWithBusyTimeout(t, time.Millisecond)
	handled := f.consumeBacklog(20 * time.Millisecond)
	for range 10 {
		before := handled.Load()
		check(t, f.order())
		f.await("the consumer goes on", func() bool { return handled.Load() > before })
	}
}

func TestABusyConsumerLeavesGapsForOtherWritersOfSQLite(t *testing.T) {
	t.Parallel()
	f := sqliteWithBusyTimeout(t, time.Minute)
	f.consumeBacklog(500 * time.Millisecond)
	plain, err := sql.Open("sqlite3", f.dsn)
	check(t, err)
	defer plain.Close()
	_, err = plain.Exec("INSERT INTO notes VALUES ('outside')")
	check(t, err)
	check(t, f.otherProcess(sqlite).order())
}

func TestAWaitForSQLiteEndsWithItsContextAndBlocksNoReader(t *testing.T) {
	t.Parallel()
	f := sqliteWithBusyTimeout(t, time.Millisecond)
	check(t, f.db.Transact(f.ctx, func(any) error {
		f.backlog()
		for _, waiter := range []*fixture{f, f.otherProcess(sqlite)} {
			ctx, cancel := context.WithTimeout(f.ctx, 30*time.Millisecond)
			defer cancel()
			if err := waiter.db.Transact(ctx, func(any) error { return nil }); err == nil {
				t.Error("two transactions have the write lock")
			}
		}
		return nil
	}))
	check(t, f.order())
}
