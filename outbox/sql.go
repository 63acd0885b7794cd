package outbox

import (
	"context"
	"database/sql"
)

// SQL returns a database that is reached through database/sql. The caller still owns db.
//
// Open SQLite with a busy timeout of 5 s or more, and best in WAL mode, because the relay writes to
// it too.
func SQL(db *sql.DB, dialect Dialect) *DB[*sql.Tx] {
	return NewDB[*sql.Tx](sqlDriver{db}, dialect)
}

type sqlDriver struct{ db *sql.DB }

func (d sqlDriver) Begin(ctx context.Context, level sql.IsolationLevel) (*sql.Tx, error) {
	return d.db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
}

func (sqlDriver) Commit(_ context.Context, tx *sql.Tx) error   { return tx.Commit() }
func (sqlDriver) Rollback(_ context.Context, tx *sql.Tx) error { return tx.Rollback() }

func (sqlDriver) Exec(ctx context.Context, tx *sql.Tx, query string, args ...any) (int64, error) {
	result, err := tx.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (sqlDriver) Query(ctx context.Context, tx *sql.Tx, each func(Row) error, query string, args ...any) error {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := each(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}
