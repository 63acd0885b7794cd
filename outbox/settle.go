package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

var errOperator = errors.New("given up at an operator's request")

// settle records the broker's answers to a batch, and gives up the messages that have had their
// last attempt. Rows without an answer stay as they are.
func (r *relay[Tx]) settle(ctx context.Context, batch []*item) error {
	var sent, toHold []int64
	var refused, toGiveUp []*item
	passOn := map[string]bool{} // held keys whose retrying row was sent, with no new one refused
	for _, it := range batch {
		switch {
		case it.toHold:
			toHold = append(toHold, it.seq)
		case it.toGiveUp:
			toGiveUp = append(toGiveUp, it)
		case it.refusal != nil:
			refused = append(refused, it)
			if it.attempts >= r.opts.MaxAttempts {
				toGiveUp = append(toGiveUp, it)
			}
			delete(passOn, it.Key)
		case it.answered:
			sent = append(sent, it.seq)
			if it.holds {
				passOn[it.Key] = true
			}
		}
	}
	if len(sent)+len(toHold)+len(refused)+len(toGiveUp) == 0 {
		return nil
	}
	now := r.db.dialect.now()
	err := r.fenced(ctx, func(tx Tx) error {
		if _, err := r.update(ctx, tx, sent, "state = "+stateSent+", held_key = NULL, due_ms = "+now, ""); err != nil {
			return err
		}
		// Held rows leave the range of ready rows, so that polls do not read them again and again.
		if _, err := r.update(ctx, tx, toHold, "state = "+stateHeld+", held_key = message_key", ""); err != nil {
			return err
		}
		for _, it := range refused {
			_, err := r.db.exec(ctx, tx, "UPDATE "+r.table+" SET state = "+stateRetrying+", "+
				"due_ms = CASE WHEN due_ms = "+dueToGiveUp+" THEN due_ms ELSE "+now+" + ? END, "+
				"held_key = NULLIF(message_key, ''), attempts = ?, last_error = ? WHERE seq = ?",
				millis(r.opts.backoff(it.attempts)), it.attempts, storable(it.refusal), it.seq)
			if err != nil {
				return err
			}
		}
		for key := range passOn {
			if err := r.passOn(ctx, tx, key); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("recording what was sent: %w", err)
	}
	if len(refused) > 0 {
		r.log.Warn("outbox: the broker refused messages", "count", len(refused),
			"first", refused[0].ID, "topic", refused[0].Topic, "attempts", refused[0].attempts, "error", refused[0].refusal)
	}
	for _, it := range toGiveUp {
		err := r.giveUp(ctx, it)
		if err != nil && !errors.Is(err, errLeaseLost) {
			r.log.Error("outbox: cannot give up on a message; it will be retried", "id", it.ID, "error", err)
			err = r.fenced(ctx, func(tx Tx) error {
				_, err := r.update(ctx, tx, []int64{it.seq}, "due_ms = "+now, "due_ms = "+dueToGiveUp)
				return err
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// passOn makes the oldest row of a held key its retrying row, due at once. The key is free again
// when it has no such row. The other rows stay held: releasing them all would rewrite a long
// backlog each time that a nearly full queue refuses a message.
func (r *relay[Tx]) passOn(ctx context.Context, tx Tx, key string) error {
	oldest, err := column[int64](ctx, r.db, tx, "SELECT seq"+r.heldRows(), key, key, 1)
	if err == nil {
		_, err = r.update(ctx, tx, oldest, "state = "+stateRetrying+", due_ms = "+r.db.dialect.now(), "")
	}
	return err
}

// freeKeys passes on the held keys that have no retrying row, because an operator has deleted it.
// Its cost grows with the held rows.
func (r *relay[Tx]) freeKeys(ctx context.Context) error {
	var keys []string
	err := r.db.own(ctx, readOnly, func(tx Tx) (err error) {
		keys, err = column[string](ctx, r.db, tx, "SELECT held_key FROM "+r.table+r.db.dialect.index(r.table+"_held")+
			" WHERE held_key IS NOT NULL AND "+r.db.dialect.slotIn()+" GROUP BY held_key HAVING "+
			"MAX(CASE WHEN state = "+stateRetrying+" THEN 1 ELSE 0 END) = 0", r.slots.Load())
		return err
	})
	if err != nil {
		return fmt.Errorf("looking for held keys whose failing message no longer exists: %w", err)
	}
	for some := range slices.Chunk(keys, 100) {
		err := r.fenced(ctx, func(tx Tx) error {
			for _, key := range some {
				// A row that an operator has put into another state by hand must not hold the key.
				_, err := r.db.exec(ctx, tx, "UPDATE "+r.table+r.db.dialect.index(r.table+"_held")+
					" SET held_key = NULL WHERE held_key = ? AND "+unindexed("state <> "+stateHeld), key)
				if err != nil {
					return err
				}
				if err := r.passOn(ctx, tx, key); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("freeing keys: %w", err)
		}
		r.log.Warn("outbox: released held keys, because their failing messages no longer exist", "count", len(some), "first", some[0])
	}
	return nil
}

// giveUp gives a message up and runs the callback, in one transaction.
func (r *relay[Tx]) giveUp(ctx context.Context, it *item) error {
	err := r.fenced(ctx, func(tx Tx) error {
		set := "state = " + stateGivenUp + ", held_key = NULL, due_ms = " + r.db.dialect.now()
		if _, err := r.update(ctx, tx, []int64{it.seq}, set, ""); err != nil {
			return err
		}
		if err := r.passOn(ctx, tx, it.Key); err != nil || r.opts.OnGiveUp == nil {
			return err
		}
		entries, err := r.entries(ctx, tx, " WHERE seq = ?", it.seq)
		if err != nil || len(entries) == 0 {
			return err
		}
		entries[0].Body = storedBody(it.Body, it.size)
		// The callback's own queries are planned as everywhere else in the service.
		if r.db.dialect == PostgreSQL {
			if _, err := r.db.exec(ctx, tx, postgresDefaults); err != nil {
				return err
			}
		}
		return recovered(func() error { return r.opts.OnGiveUp(ctx, tx, entries[0]) })
	})
	if err == nil {
		r.givenUp.Add(1)
		r.log.Error("outbox: a message was given up", "id", it.ID, "attempts", it.attempts,
			"error", cmp.Or(it.refusal, errOperator))
	}
	return err
}

// update changes the rows with these numbers that meet a condition, which may be empty.
func (o *Outbox[Tx]) update(ctx context.Context, tx Tx, seqs []int64, set, condition string) (changed int64, err error) {
	for chunk := range slices.Chunk(seqs, batchMax) {
		where, args := o.db.dialect.seqIn(chunk)
		if condition != "" {
			where += " AND " + unindexed(condition)
		}
		n, err := o.db.exec(ctx, tx, "UPDATE "+o.table+o.db.dialect.index("PRIMARY")+" SET "+set+" WHERE "+where, args...)
		if err != nil {
			return 0, err
		}
		changed += n
	}
	return changed, nil
}

// unindexed hides a condition from the planner, which then finds the rows by their primary keys.
func unindexed(condition string) string { return "CASE WHEN " + condition + " THEN 1 ELSE 0 END = 1" }

// storable returns an error's text in a form that every database takes.
func storable(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(strings.ReplaceAll(text[:min(len(text), 1000)], "\x00", "\uFFFD"), "\uFFFD")
}
