package outbox

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"time"
)

// Each key belongs to one of 32 slots, and each slot to at most one relay. The table of relays has
// a row for each relay with its set of slots, and a row with an empty id that serves as the lock
// for changing those sets.
const slotCount = 32

// slotOf is part of the stored format: all instances must agree on it.
func slotOf(key string) int { return int(crc32.ChecksumIEEE([]byte(key)) % slotCount) }

var errLeaseLost = errors.New("the lease ran out and another relay has taken over")

// rebalance renews the relay's lease, ends the leases that ran out, and takes or gives up slots
// until the relay has its share. It runs only between batches.
func (r *relay[Tx]) rebalance(ctx context.Context) error {
	table, now := r.table+"_relays", r.db.dialect.now()
	upsert := "INSERT INTO " + table + " (id, slots, expires_ms, beats) VALUES (?, 0, " + now + " + ?, 0) "
	if r.db.dialect == MySQL {
		upsert += "ON DUPLICATE KEY UPDATE"
	} else {
		upsert += "ON CONFLICT (id) DO UPDATE SET"
	}
	upsert += " expires_ms = " + now + " + ?"
	lease := millis(r.opts.Lease)

	var mine uint32
	var relays, rank int
	err := r.db.own(ctx, backgroundWrite, func(tx Tx) error {
		for _, id := range []string{"", r.id} {
			if _, err := r.db.exec(ctx, tx, upsert, id, lease, lease); err != nil {
				return err
			}
		}
		_, err := r.db.exec(ctx, tx, "DELETE FROM "+table+" WHERE id <> '' AND id <> ? AND expires_ms < "+now, r.id)
		if err != nil {
			return err
		}
		var had, taken uint32
		err = r.db.query(ctx, tx, func(row Row) error {
			var id string
			var slots int64
			err := row.Scan(&id, &slots)
			relays++
			taken |= uint32(slots)
			if id == r.id {
				had = uint32(slots)
			} else if id < r.id {
				rank++
			}
			return err
		}, "SELECT id, slots FROM "+table+" WHERE id <> ''")
		if err != nil {
			return err
		}
		if mine = adjust(had, ^taken, share(rank, relays)); mine != had {
			_, err = r.db.exec(ctx, tx, "UPDATE "+table+" SET slots = ? WHERE id = ?", int64(mine), r.id)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("renewing the lease: %w", err)
	}
	r.slots.Store(int64(mine))
	wait := r.opts.Lease / 10
	if bits.OnesCount32(mine) < share(rank, relays) {
		wait = min(wait, r.opts.PollInterval) // the slots that others give up should not lie idle
	}
	r.nextBeat = time.Now().Add(wait)
	return nil
}

// share returns the number of slots for the relay with a rank among all relays.
func share(rank, relays int) int {
	if rank < slotCount%relays {
		return slotCount/relays + 1
	}
	return slotCount / relays
}

// adjust drops slots from a set, or adds free slots to it, until the set has the wanted size.
func adjust(set, free uint32, want int) uint32 {
	for bits.OnesCount32(set) > want {
		set &= set - 1
	}
	for ; bits.OnesCount32(set) < want && free != 0; free &= free - 1 {
		set |= free & -free
	}
	return set
}

// fenced runs a transaction only if the relay still has its lease. The lock on the relay's row
// keeps others from ending the lease meanwhile, so one relay at a time changes the rows of a key.
func (r *relay[Tx]) fenced(ctx context.Context, work func(Tx) error) error {
	return r.db.own(ctx, backgroundWrite, func(tx Tx) error {
		// MySQL counts only rows that changed, which beats makes sure of.
		n, err := r.db.exec(ctx, tx, "UPDATE "+r.table+"_relays SET beats = beats + 1, expires_ms = "+
			r.db.dialect.now()+" + ? WHERE id = ?", millis(r.opts.Lease), r.id)
		if err != nil {
			return err
		}
		if n == 0 {
			return errLeaseLost
		}
		return work(tx)
	})
}

// resign hands the relay's slots over. If that fails, the lease runs out by itself.
func (r *relay[Tx]) resign(ctx context.Context) {
	r.slots.Store(0)
	r.nextBeat = time.Time{}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	_ = r.db.own(ctx, backgroundWrite, func(tx Tx) error {
		_, err := r.db.exec(ctx, tx, "DELETE FROM "+r.table+"_relays WHERE id = ?", r.id)
		return err
	})
}
