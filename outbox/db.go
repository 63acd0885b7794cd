package outbox

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
)

// DB is a database whose transactions have the type Tx. [SQL] and outboxpgx.New return one. An
// Outbox and an Inbox that are used in the same transactions should share their DB.
type DB[Tx any] struct {
	driver  Driver[Tx]
	dialect Dialect
	writers writerQueue // used only with SQLite

	publishes atomic.Uint64 // counts calls of Publish, so that Transact knows when to wake relays
	relays    sync.Map      // its keys are the wake channels of this process's relays
}

// Driver adapts a database library other than database/sql. Its methods are called concurrently.
type Driver[Tx any] interface {
	// Begin starts a transaction. The level is sql.LevelDefault or sql.LevelReadCommitted. If
	// several processes write to a SQLite database, Begin should use BEGIN IMMEDIATE.
	Begin(ctx context.Context, level sql.IsolationLevel) (Tx, error)
	Commit(ctx context.Context, tx Tx) error
	Rollback(ctx context.Context, tx Tx) error

	// Exec runs a statement and returns the number of rows that it changed.
	Exec(ctx context.Context, tx Tx, query string, args ...any) (int64, error)

	// Query runs a query and calls each for every row, until each returns an error.
	Query(ctx context.Context, tx Tx, each func(Row) error, query string, args ...any) error
}

// Row is the current row of a query.
type Row interface {
	Scan(dest ...any) error
}

// NewDB returns the database behind a driver. If the driver is also a [Listener], relays use it.
func NewDB[Tx any](driver Driver[Tx], dialect Dialect) *DB[Tx] {
	return &DB[Tx]{driver: driver, dialect: dialect, writers: writerQueue{turn: make(chan struct{}, 1)}}
}

// Transact runs work in a transaction of the database's default isolation level. It commits if
// work returns nil, and rolls back otherwise. If work has published, Transact calls [DB.Wake].
//
// After an error of the commit itself, the transaction took effect whole or not at all.
//
// On SQLite, Transact waits up to a minute for the database's only write lock before it calls
// work. So work must not call Transact, and long reads belong in transactions of their own.
func (db *DB[Tx]) Transact(ctx context.Context, work func(Tx) error) error {
	return db.transactAndWake(ctx, serviceWrite, work)
}

func (db *DB[Tx]) transactAndWake(ctx context.Context, use purpose, work func(Tx) error) error {
	before := db.publishes.Load()
	err := db.transact(ctx, use, sql.LevelDefault, work)
	if err == nil && db.publishes.Load() != before {
		db.Wake()
	}
	return err
}

// Wake makes the relays that run on this DB look for messages now. A caller that commits its own
// transactions on MySQL or SQLite calls Wake afterwards, to save the wait for the next poll.
func (db *DB[Tx]) Wake() {
	for wake := range db.relays.Range {
		signal(wake.(chan struct{}))
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// purpose decides how a transaction waits for SQLite's write lock.
type purpose int

const (
	readOnly purpose = iota
	serviceWrite
	backgroundWrite  // by a relay or an inbox
	backgroundInsert // the same, but its first statement takes the write lock anyway
)

// begin starts a transaction. The caller must call ended after the commit or the rollback.
func (db *DB[Tx]) begin(ctx context.Context, use purpose, level sql.IsolationLevel) (tx Tx, ended func(), err error) {
	if db.dialect == SQLite && use != readOnly {
		return db.beginSQLite(ctx, use)
	}
	tx, err = db.driver.Begin(ctx, level)
	return tx, func() {}, err
}

func (db *DB[Tx]) transact(ctx context.Context, use purpose, level sql.IsolationLevel, work func(Tx) error) error {
	tx, ended, err := db.begin(ctx, use, level)
	if err != nil {
		return err
	}
	defer ended()
	committed := false
	defer func() {
		if !committed {
			// A failed rollback ends the connection, and with it the transaction.
			_ = db.driver.Rollback(ctx, tx)
		}
	}()
	if err := work(tx); err != nil {
		return err
	}
	err = db.driver.Commit(ctx, tx)
	committed = err == nil
	return err
}

// own runs a transaction of this package. It reads committed rows whatever the database's default
// is, so that MySQL takes no gap locks, which would block the service's inserts.
func (db *DB[Tx]) own(ctx context.Context, use purpose, work func(Tx) error) error {
	level := sql.LevelReadCommitted
	if db.dialect == SQLite {
		level = sql.LevelDefault
	}
	return db.transact(ctx, use, level, func(tx Tx) error {
		if db.dialect == PostgreSQL {
			if _, err := db.exec(ctx, tx, postgresSettings); err != nil {
				return err
			}
		}
		return work(tx)
	})
}

// exec and query take statements with ? as the placeholder.
func (db *DB[Tx]) exec(ctx context.Context, tx Tx, query string, args ...any) (int64, error) {
	return db.driver.Exec(ctx, tx, db.dialect.bind(query), args...)
}

func (db *DB[Tx]) query(ctx context.Context, tx Tx, each func(Row) error, query string, args ...any) error {
	return db.driver.Query(ctx, tx, each, db.dialect.bind(query), args...)
}

// column returns the values of a query with one column.
func column[T, Tx any](ctx context.Context, db *DB[Tx], tx Tx, query string, args ...any) (values []T, err error) {
	err = db.query(ctx, tx, func(row Row) error {
		var v T
		err := row.Scan(&v)
		values = append(values, v)
		return err
	}, query, args...)
	return values, err
}
