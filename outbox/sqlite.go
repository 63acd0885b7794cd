package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// SQLite has one writer at a time and no queue for the others. A waiting writer polls until its
// busy timeout ends, so a writer that never pauses starves it. A transaction that has already read
// cannot wait at all: its first write fails if another writer came in between.
//
// The writers of a DB therefore wait in a writerQueue and take the write lock before their first
// statement. Writers outside the queue, such as other processes, get regular gaps.
const (
	// After the relay and the inbox have held the lock for backgroundRun in total, they leave it free
	// for backgroundGap. SQLite's busy handler polls every 100 ms, so a writer with a busy timeout of
	// 5 s meets two gaps. The gaps cost a saturated consumer 5% of its time.
	backgroundRun = 2 * time.Second
	backgroundGap = 110 * time.Millisecond

	// lockWaitMax bounds the wait for the write lock, so that nested transactions do not hang forever.
	lockWaitMax = time.Minute
)

var errLockWait = errors.New("outbox: other transactions have held SQLite's write lock for a minute; " +
	"do not call Transact inside a transaction or a handler")

// writerQueue admits the writing transactions of a SQLite database in the order of their arrival.
type writerQueue struct {
	turn chan struct{} // full while a writer has the turn, which guards the fields below

	held time.Duration // how long background writers have had the turn since the last gap
	left time.Time     // when the last background writer gave up the turn
}

// enter waits for the turn. The caller must call leave when its transaction has ended.
func (q *writerQueue) enter(ctx context.Context, isBackground bool) (leave func(), err error) {
	for {
		select {
		case q.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		if !isBackground {
			return func() { <-q.turn }, nil
		}
		began := time.Now()
		idle := began.Sub(q.left)
		if idle >= backgroundGap {
			q.held = 0
		}
		if q.held < backgroundRun {
			return func() {
				q.left = time.Now()
				q.held += q.left.Sub(began)
				<-q.turn
			}, nil
		}
		<-q.turn
		pause.For(ctx, backgroundGap-idle)
	}
}

// writeLocker is a Driver that can take SQLite's write lock in a transaction that has just begun.
type writeLocker[Tx any] interface {
	lockForWriting(ctx context.Context, tx Tx) error
}

// lockForWriting restarts the transaction, because database/sql cannot ask for BEGIN IMMEDIATE.
func (sqlDriver) lockForWriting(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, "ROLLBACK; BEGIN IMMEDIATE")
	return err
}

// beginSQLite begins a transaction that has the write lock. The caller must call leave when the
// transaction has ended.
func (db *DB[Tx]) beginSQLite(ctx context.Context, use purpose) (tx Tx, leave func(), err error) {
	waiting, cancel := context.WithTimeoutCause(ctx, lockWaitMax, errLockWait)
	defer cancel()
	if leave, err = db.writers.enter(waiting, use != serviceWrite); err != nil {
		return tx, nil, err
	}
	for {
		tx, err = db.driver.Begin(ctx, sql.LevelDefault)
		if locker, can := db.driver.(writeLocker[Tx]); can && err == nil && use != backgroundInsert {
			if err = locker.lockForWriting(ctx, tx); err != nil {
				_ = db.driver.Rollback(ctx, tx) // only returns the connection to the pool
			}
		}
		if err == nil {
			return tx, leave, nil
		}
		// Another process has outlasted the busy timeout. Drivers share no error type, but all of them
		// quote SQLite's text.
		if strings.Contains(err.Error(), "database is locked") {
			pause.For(waiting, 10*time.Millisecond)
			if waiting.Err() == nil {
				continue
			}
			err = fmt.Errorf("%w: %w", context.Cause(waiting), err)
		}
		leave()
		return tx, nil, err
	}
}
