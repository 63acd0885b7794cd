package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// settle records the broker's answers to a batch, and gives up the messages that have had their
// last attempt. Rows without an answer stay as they are.
func (r *relay[Tx]) settle(ctx context.Context, batch []*item) error {
	var sent, toHold []int64
	var refused []*item
	passOn := map[string]bool{} // held keys whose retrying row was sent, with no new one refused
	for _, it := range batch {
		switch {
		case it.toHold:
			toHold = append(toHold, it.seq)
		case it.refusal != nil:
			refused = append(refused, it)
			delete(passOn, it.Key)
		case it.answered:
			sent = append(sent, it.seq)
			if it.holds {
				passOn[it.Key] = true
			}
		}
	}
	if len(sent)+len(toHold)+len(refused) == 0 {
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
			_, err := r.db.exec(ctx, tx, "UPDATE "+r.table+" SET state = "+stateRetrying+", due_ms = "+now+" + ?, "+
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
			"first", refused[0].ID, "attempts", refused[0].attempts, "error", refused[0].refusal)
	}
	for _, it := range refused {
		if it.attempts < r.opts.MaxAttempts {
			continue
		}
		if err := r.giveUp(ctx, it); errors.Is(err, errLeaseLost) {
			return err
		} else if err != nil {
			r.log.Error("outbox: giving up failed, the message gets another attempt", "id", it.ID, "error", err)
		}
	}
	return nil
}

// passOn makes the oldest row of a held key its retrying row, due at once. The key is free again
// when it has no such row. The other rows stay held: releasing them all would rewrite a long backlog
// each time that a nearly full queue refuses a message.
func (r *relay[Tx]) passOn(ctx context.Context, tx Tx, key string) error {
	oldest, err := column[int64](ctx, r.db, tx, "SELECT seq"+r.heldRows(), key, key, 1)
	if err == nil {
		_, err = r.update(ctx, tx, oldest, "state = "+stateRetrying+", due_ms = "+r.db.dialect.now(), "")
	}
	return err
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
		entries[0].Body = it.Body
		// The callback's own queries are planned as everywhere else in the service.
		if r.db.dialect == PostgreSQL {
			if _, err := r.db.exec(ctx, tx, postgresDefaults); err != nil {
				return err
			}
		}
		return r.opts.OnGiveUp(ctx, tx, entries[0])
	})
	if err == nil {
		r.givenUp.Add(1)
		r.log.Error("outbox: a message was given up", "id", it.ID, "attempts", it.attempts, "error", it.refusal)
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
