package outbox

import (
	"context"
	"database/sql"
	"time"
)

// Untyped returns db with transactions of the type any, so that one test serves all drivers.
func Untyped[Tx any](db *DB[Tx]) *DB[any] {
	if l, ok := db.driver.(Listener); ok {
		return NewDB[any](struct {
			untyped[Tx]
			Listener
		}{untyped[Tx]{db.driver}, l}, db.dialect)
	}
	return NewDB[any](untyped[Tx]{db.driver}, db.dialect)
}

type untyped[Tx any] struct{ d Driver[Tx] }

func (u untyped[Tx]) Begin(ctx context.Context, level sql.IsolationLevel) (any, error) {
	return u.d.Begin(ctx, level)
}
func (u untyped[Tx]) Commit(ctx context.Context, tx any) error   { return u.d.Commit(ctx, tx.(Tx)) }
func (u untyped[Tx]) Rollback(ctx context.Context, tx any) error { return u.d.Rollback(ctx, tx.(Tx)) }

func (u untyped[Tx]) Exec(ctx context.Context, tx any, query string, args ...any) (int64, error) {
	return u.d.Exec(ctx, tx.(Tx), query, args...)
}

func (u untyped[Tx]) Query(ctx context.Context, tx any, each func(Row) error, query string, args ...any) error {
	return u.d.Query(ctx, tx.(Tx), each, query, args...)
}

func (u untyped[Tx]) lockForWriting(ctx context.Context, tx any) error {
	return u.d.(writeLocker[Tx]).lockForWriting(ctx, tx.(Tx))
}

func (db *DB[Tx]) Driver() Driver[Tx] { return db.driver }

func (db *DB[Tx]) Exec(ctx context.Context, tx Tx, query string, args ...any) error {
	_, err := db.exec(ctx, tx, query, args...)
	return err
}

func (db *DB[Tx]) Strings(ctx context.Context, tx Tx, query string, args ...any) ([]string, error) {
	return column[string](ctx, db, tx, query, args...)
}

func DefaultBackoff(refusals int) time.Duration {
	var opts RelayOptions[any]
	opts.fillIn()
	return opts.backoff(refusals)
}
