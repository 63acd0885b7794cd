package outbox

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// InboxOptions configure an Inbox. A zero field has its default.
type InboxOptions struct {
	// Table names the table of ids, by default "inbox". Several inboxes may share it.
	// The name may have a schema that exists before it, as in "billing.inbox".
	Table string

	// Keep is how long an id is remembered. It must be longer than any repeat of a message can
	// take to arrive. The default of 30 days is twice as long as a relay keeps a message that an
	// operator can send again.
	Keep time.Duration

	// Expired ids are removed every CleanInterval (1 min), CleanBatch (1,000) in each transaction.
	CleanInterval time.Duration
	CleanBatch    int

	// Logger gets the failures of handlers and consumers. The default is slog.Default().
	Logger *slog.Logger
}

// Inbox remembers the ids of the messages that one consumer has handled. It is safe for concurrent
// use, also by several processes.
type Inbox[Tx any] struct {
	db       *DB[Tx]
	table    string
	consumer string
	opts     InboxOptions
	log      *slog.Logger

	handled, duplicates, failures, refused, removed atomic.Uint64
}

// NewInbox returns the inbox of a consumer. All instances of the consumer use the same name, and
// consumers that must each handle the same message use different names. NewInbox does not touch the
// database; see [Inbox.CreateTables].
func NewInbox[Tx any](db *DB[Tx], consumer string, opts InboxOptions) (*Inbox[Tx], error) {
	opts.Table = cmp.Or(opts.Table, "inbox")
	if err := db.dialect.check(opts.Table); err != nil {
		return nil, err
	}
	if consumer == "" || !isName(consumer) || strings.ContainsAny(consumer, "/#") {
		return nil, fmt.Errorf("outbox: the consumer name %q is not 1 to 255 bytes of UTF-8 without / and #", consumer)
	}
	if opts.Keep < 0 || opts.CleanInterval < 0 || opts.CleanBatch < 0 || opts.CleanBatch > batchMax {
		return nil, errors.New("outbox: inbox options must not be negative, and CleanBatch must not exceed 10,000")
	}
	opts.Keep = cmp.Or(opts.Keep, 30*24*time.Hour)
	opts.CleanInterval = cmp.Or(opts.CleanInterval, time.Minute)
	opts.CleanBatch = cmp.Or(opts.CleanBatch, 1000)
	log := cmp.Or(opts.Logger, slog.Default()).With("consumer", consumer)
	return &Inbox[Tx]{db: db, table: opts.Table, consumer: consumer, opts: opts, log: log}, nil
}

// savepoints numbers the savepoints of Once, because MySQL does not nest those of the same name.
var savepoints atomic.Uint64

// Once records id in tx and calls work, unless the id is already recorded. It reports whether work
// ran and succeeded. The work must make its changes in tx. If work returns an error, Once undoes
// those changes and the record, and returns the error.
//
// If another open transaction has recorded the same id, Once waits for its outcome. The database
// may end that race with a serialization or deadlock error; the caller then tries again.
func (in *Inbox[Tx]) Once(ctx context.Context, tx Tx, id string, work func() error) (ran bool, err error) {
	if id == "" {
		return false, errors.New("outbox: an inbox cannot record an empty id")
	}
	savepoint := fmt.Sprintf("SAVEPOINT inbox_%d", savepoints.Add(1))
	if _, err := in.db.exec(ctx, tx, savepoint); err != nil {
		return false, fmt.Errorf("outbox: recording an id: %w", err)
	}
	if ran, err = in.record(ctx, tx, id); ran {
		err = work()
	}
	if err != nil {
		in.failures.Add(1)
		// The work may have failed because ctx ended, while tx lives on.
		_, undoing := in.db.exec(context.WithoutCancel(ctx), tx, "ROLLBACK TO "+savepoint)
		if undoing != nil {
			err = errors.Join(err, fmt.Errorf("outbox: rolling back to the savepoint: %w", undoing))
		}
		return false, err
	}
	if _, err := in.db.exec(ctx, tx, "RELEASE "+savepoint); err != nil {
		return false, fmt.Errorf("outbox: recording an id: %w", err)
	}
	in.count(ran)
	return ran, nil
}

// record inserts an id, and reports whether the id is new.
func (in *Inbox[Tx]) record(ctx context.Context, tx Tx, id string) (bool, error) {
	key := in.consumer + "/" + id
	if !isName(id) {
		key = fmt.Sprintf("%s#%x", in.consumer, sha256.Sum256([]byte(id)))
	}
	into := " INTO " + in.table + " (id, expires_ms) VALUES (?, " + in.db.dialect.now() + " + ?)"
	query := "INSERT" + into + " ON CONFLICT (id) DO NOTHING"
	if in.db.dialect == MySQL {
		query = "INSERT IGNORE" + into
	}
	n, err := in.db.exec(ctx, tx, query, key, millis(in.opts.Keep))
	if err != nil {
		return false, fmt.Errorf("outbox: recording an id: %w", err)
	}
	return n > 0, nil
}

func (in *Inbox[Tx]) count(ran bool) {
	if ran {
		in.handled.Add(1)
	} else {
		in.duplicates.Add(1)
	}
}

// Handle is the step of a consumer between a delivery and its acknowledgement. It begins a
// transaction, runs work unless the id is recorded, and commits. After a failure it logs the error,
// pauses for up to 2 s and starts over, so later messages wait and keep their order. A panic of
// work is such a failure.
//
// Handle returns nil when the delivery may be acknowledged. It returns an error only if ctx has
// ended, or if work has returned an error that wraps [ErrRefused]; that work is rolled back.
//
// A message with an empty id cannot be recognized, and is handled at least once.
func (in *Inbox[Tx]) Handle(ctx context.Context, id string, work func(Tx) error) error {
	use := backgroundInsert
	if id == "" {
		use = backgroundWrite
	}
	for failures := 1; ctx.Err() == nil; failures++ {
		ran := true
		err := in.db.transactAndWake(ctx, use, func(tx Tx) (err error) {
			if id != "" {
				if ran, err = in.record(ctx, tx, id); !ran {
					return err
				}
			}
			return recovered(func() error { return work(tx) })
		})
		switch {
		case err == nil:
			in.count(ran)
			return nil
		case errors.Is(err, ErrRefused):
			in.refused.Add(1)
			in.log.Error("outbox: the handler refused a message", "id", id, "error", err)
			return err
		case ctx.Err() == nil:
			in.failures.Add(1)
			in.log.Warn("outbox: handling a message failed; will retry", "id", id, "error", err)
			pause.AfterFailures(ctx, failures)
		}
	}
	return ctx.Err()
}

// recovered calls a function of the service, and returns its panic as an error with the stack.
func recovered(call func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
	}()
	return call()
}

// AwaitDatabase returns once the database could record an id, or with an error when ctx ends. It
// logs and counts each failure. A consumer calls it before it takes messages, because a broker may
// count each delivery towards a limit.
func (in *Inbox[Tx]) AwaitDatabase(ctx context.Context) error {
	for failures := 1; ctx.Err() == nil; failures++ {
		tx, ended, err := in.db.begin(ctx, backgroundWrite, sql.LevelDefault)
		if err == nil {
			_, err = in.record(ctx, tx, NewID())
			_ = in.db.driver.Rollback(ctx, tx) // a failed rollback ends the transaction too
			ended()
		}
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			in.failures.Add(1)
			in.log.Warn("outbox: the consumer waits for the database", "error", err)
			pause.AfterFailures(ctx, failures)
		}
	}
	return ctx.Err()
}

// Clean removes the table's expired ids, now and then periodically, until ctx ends. The consumers
// of outboxamqp and outboxkafka run it; a caller of Once or Handle runs it in a goroutine.
func (in *Inbox[Tx]) Clean(ctx context.Context) {
	d := in.db.dialect
	expired := "expires_ms < " + d.now()
	query := "SELECT id FROM " + in.table + d.index(in.table+"_expires") + " WHERE " + expired + " ORDER BY expires_ms"
	for ; ctx.Err() == nil; pause.For(ctx, in.opts.CleanInterval) {
		err := inBatches(ctx, in.db, query, in.opts.CleanBatch, func(tx Tx, ids []string) (int64, error) {
			args := make([]any, len(ids))
			for i, id := range ids {
				args[i] = id
			}
			return in.db.exec(ctx, tx, d.deleteFrom(in.table)+" WHERE id IN (?"+strings.Repeat(", ?", len(ids)-1)+
				") AND "+unindexed(expired), args...)
		}, func(n int64) { in.removed.Add(uint64(n)) })
		if err != nil && ctx.Err() == nil {
			in.log.Warn("outbox: removing expired ids failed", "error", err)
		}
	}
}

// Logger returns the inbox's logger, for the consumer that is built on it.
func (in *Inbox[Tx]) Logger() *slog.Logger { return in.log }

// InboxCounters say what an Inbox has done in this process. They only grow.
type InboxCounters struct {
	Handled    uint64 `json:"handled"`    // messages whose work ran and succeeded
	Duplicates uint64 `json:"duplicates"` // messages whose id was already recorded
	Failures   uint64 `json:"failures"`   // attempts in which the work or the database failed
	Refused    uint64 `json:"refused"`    // messages that the work of Handle refused
	Removed    uint64 `json:"removed"`    // ids that have expired
}

// Counters returns the current counts, without a query.
func (in *Inbox[Tx]) Counters() InboxCounters {
	return InboxCounters{
		Handled: in.handled.Load(), Duplicates: in.duplicates.Load(), Failures: in.failures.Load(),
		Refused: in.refused.Load(), Removed: in.removed.Load(),
	}
}
