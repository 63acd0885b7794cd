package outbox

import (
	"context"
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// clean removes rows after their retention, until ctx ends. Of several relays only the relay with
// the first slot does.
func (r *relay[Tx]) clean(ctx context.Context) {
	// The first turn comes early, for a service that never runs for a whole interval.
	wait := min(r.opts.CleanInterval, 5*time.Second)
	for pause.For(ctx, wait); ctx.Err() == nil; pause.For(ctx, r.opts.CleanInterval) {
		if r.slots.Load()&1 == 0 {
			continue
		}
		for state, keep := range map[string]time.Duration{stateSent: r.opts.KeepSent, stateGivenUp: r.opts.KeepGivenUp} {
			if err := r.removeOld(ctx, state, keep); err != nil && ctx.Err() == nil {
				r.log.Warn("outbox: removing old rows failed", "error", err)
			}
		}
	}
}

func (r *relay[Tx]) removeOld(ctx context.Context, state string, keep time.Duration) error {
	d := r.db.dialect
	old := "state = " + state + " AND due_ms < " + d.now() + " - " + strconv.FormatInt(millis(keep), 10)
	return inBatches(ctx, r.db, r.oldest(old), r.opts.CleanBatch, func(tx Tx, seqs []int64) (int64, error) {
		where, args := d.seqIn(seqs)
		return r.db.exec(ctx, tx, d.deleteFrom(r.table)+" WHERE "+where+" AND "+unindexed(old), args...)
	}, func(n int64) { r.removed.Add(uint64(n)) })
}

// oldest returns the query for the numbers of rows in one state, in the order of the index.
func (o *Outbox[Tx]) oldest(condition string) string {
	return "SELECT seq FROM " + o.table + o.db.dialect.index(o.table+"_due") + " WHERE " + condition +
		" ORDER BY due_ms, seq"
}

// inBatches reads primary keys with a query, which takes no locks, and has change take those rows
// out of the query's result, until no row is left. Each batch is a transaction that locks only its
// own rows. After each commit, committed gets the number of rows that change returned.
func inBatches[Key, Tx any](ctx context.Context, db *DB[Tx], query string, size int,
	change func(Tx, []Key) (int64, error), committed func(int64),
) error {
	for {
		var keys []Key
		err := db.own(ctx, readOnly, func(tx Tx) (err error) {
			keys, err = column[Key](ctx, db, tx, query+" LIMIT "+strconv.Itoa(size))
			return err
		})
		if err != nil || len(keys) == 0 {
			return err
		}
		var n int64
		began := time.Now()
		err = db.own(ctx, backgroundWrite, func(tx Tx) (err error) {
			n, err = change(tx, keys)
			return err
		})
		if err != nil {
			return err
		}
		committed(n)
		if len(keys) < size {
			return nil
		}
		if db.dialect == SQLite {
			pause.For(ctx, time.Since(began)) // SQLite has one writer, and this work can wait
		}
	}
}
