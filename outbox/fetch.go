package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"time"
)

// item is a row in a relay's batch.
type item struct {
	Message
	seq      int64
	size     int64 // of the body; -1 for a nil body
	attempts int
	headers  string // as stored; send decodes them
	holds    bool   // the row is one of the rows of a held key
	toHold   bool   // the row is ready but its key is held, so it is not sent
	toGiveUp bool   // an operator wants the row given up, so it is not sent

	answered bool  // the broker has confirmed or refused the message
	refusal  error // why the broker refused
}

const (
	// inlineBody is the largest body that is read together with its batch. Larger bodies are read
	// one by one, and end the batch once they add up to batchBytes.
	inlineBody = 16 << 10
	batchBytes = 16 << 20
)

// fetch returns the next rows of the relay's slots, those of each key in their order. If there are
// none, next is the time until a delay or a backoff ends, at most the poll interval.
func (r *relay[Tx]) fetch(ctx context.Context) (batch []*item, next time.Duration, err error) {
	var delayed []int64
	err = r.db.own(ctx, readOnly, func(tx Tx) error {
		untilDelayed, untilRetry, err := r.timers(ctx, tx)
		if err != nil {
			return err
		}
		next = min(untilDelayed, untilRetry)
		if untilDelayed <= 0 {
			delayed, err = column[int64](ctx, r.db, tx, "SELECT seq"+r.due(stateDelayed), r.slots.Load())
			if err != nil {
				return err
			}
		}
		if untilRetry <= 0 {
			if batch, err = r.retries(ctx, tx); err != nil {
				return err
			}
		}
		ready, err := r.ready(ctx, tx)
		if err != nil {
			return err
		}
		batch, err = r.loadLarge(ctx, tx, append(batch, ready...))
		return err
	})
	if err == nil && len(delayed) > 0 {
		// A transaction of its own, since SQLite refuses to write in one that has read stale data.
		err = r.fenced(ctx, func(tx Tx) error {
			_, err := r.update(ctx, tx, delayed, "state = "+stateReady+", due_ms = 0", "state = "+stateDelayed)
			return err
		})
	}
	if err != nil {
		return nil, 0, fmt.Errorf("reading messages: %w", err)
	}
	return batch, next, nil
}

// inOrder returns the clauses that select rows of the relay's slots in the order of the index.
func (r *relay[Tx]) inOrder(condition string, limit int) string {
	d := r.db.dialect
	return " FROM " + r.table + " o" + d.index(r.table+"_due") + " WHERE " + condition + " AND " + d.slotIn() +
		" ORDER BY due_ms, seq LIMIT " + strconv.Itoa(limit)
}

// due returns the clauses that select a batch of the rows in a state whose time has come.
func (r *relay[Tx]) due(state string) string {
	return r.inOrder("state = "+state+" AND due_ms <= "+r.db.dialect.now(), r.opts.BatchSize)
}

// timers returns the times until the next delayed row and the next retry are due.
func (r *relay[Tx]) timers(ctx context.Context, tx Tx) (delayed, retry time.Duration, err error) {
	now, horizon := r.db.dialect.now(), strconv.FormatInt(millis(r.opts.PollInterval), 10)
	until := func(state string) string {
		first := r.inOrder("state = "+state+" AND due_ms <= "+now+" + "+horizon, 1)
		return "COALESCE((SELECT due_ms" + first + ") - " + now + ", " + horizon + ")"
	}
	var ms [2]int64
	err = r.db.query(ctx, tx, func(row Row) error { return row.Scan(&ms[0], &ms[1]) },
		"SELECT "+until(stateDelayed)+", "+until(stateRetrying), r.slots.Load(), r.slots.Load())
	return time.Duration(ms[0]) * time.Millisecond, time.Duration(ms[1]) * time.Millisecond, err
}

// ready returns the oldest ready rows.
func (r *relay[Tx]) ready(ctx context.Context, tx Tx) ([]*item, error) {
	keyIsHeld := "(SELECT 1 FROM " + r.table + " h" + r.db.dialect.index(r.table+"_held") +
		" WHERE h.held_key = o.message_key LIMIT 1)"
	return r.items(ctx, tx, keyIsHeld, r.inOrder("state = "+stateReady, r.opts.BatchSize), r.slots.Load())
}

// retries returns the rows whose backoff has ended. A row among them that was never refused has
// only taken over a held key, which is now draining; the next rows of that key come along.
func (r *relay[Tx]) retries(ctx context.Context, tx Tx) ([]*item, error) {
	batch, err := r.items(ctx, tx, "NULL", r.due(stateRetrying), r.slots.Load())
	if err != nil || len(batch) == 0 {
		return nil, err
	}
	more := r.opts.BatchSize/len(batch) - 1
	for _, first := range batch {
		if more == 0 || first.attempts > 0 || !first.holds || first.toGiveUp {
			continue
		}
		rest, err := r.items(ctx, tx, "NULL", r.heldRows(), first.Key, first.Key, more)
		if err != nil {
			return nil, err
		}
		batch = append(batch, rest...)
	}
	return batch, nil
}

// heldRows returns the clauses that select the oldest rows behind a key's retrying row. Their
// arguments are the key, twice, and a limit. With = for BETWEEN, PostgreSQL may take the order from
// the primary key and walk through all sent rows.
func (r *relay[Tx]) heldRows() string {
	return " FROM " + r.table + r.db.dialect.index(r.table+"_held") + " WHERE held_key BETWEEN ? AND ? AND " +
		unindexed("state = "+stateHeld) + " ORDER BY held_key, seq LIMIT ?"
}

// items reads rows. The expression toHold is NULL for a row that may be sent.
func (r *relay[Tx]) items(ctx context.Context, tx Tx, toHold, clauses string, args ...any) (items []*item, err error) {
	err = r.db.query(ctx, tx, func(row Row) error {
		it := new(item)
		var heldKey sql.NullString
		var hold sql.NullInt64
		var due int64
		err := row.Scan(&it.seq, &due, &it.attempts, &it.size, &it.ID, &it.Exchange, &it.Topic, &it.Key, &it.headers,
			&it.Body, &heldKey, &hold)
		it.holds, it.toHold, it.toGiveUp = heldKey.Valid, hold.Valid, due < 0
		items = append(items, it)
		return err
	}, "SELECT seq, due_ms, attempts, body_size, message_id, exchange_name, topic, message_key, headers, "+
		"CASE WHEN body_size <= "+strconv.Itoa(inlineBody)+" THEN body END, held_key, "+toHold+clauses, args...)
	return items, err
}

// loadLarge reads the large bodies of a batch, and cuts the batch where they become too many.
func (r *relay[Tx]) loadLarge(ctx context.Context, tx Tx, batch []*item) ([]*item, error) {
	var loaded int64
	for i, it := range batch {
		if it.toHold || it.size <= inlineBody {
			continue
		}
		if loaded >= batchBytes {
			return batch[:i], nil
		}
		bodies, err := column[[]byte](ctx, r.db, tx, "SELECT body FROM "+r.table+" WHERE seq = ?", it.seq)
		if err != nil || len(bodies) == 0 { // an operator may have deleted the row
			return batch[:i], err
		}
		it.Body = bodies[0]
		loaded += it.size
	}
	return batch, nil
}

// storedBody undoes what drivers do to nil and empty bodies.
func storedBody(body []byte, size int64) []byte {
	switch {
	case size < 0:
		return nil
	case body == nil:
		return []byte{}
	}
	return body
}
