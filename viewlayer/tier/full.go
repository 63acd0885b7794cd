package tier

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// A full bucket takes no snapshot, and perhaps not even a round. Deleting must depend on neither,
// or the bucket would stay full (docs/design/tiering.md#snapshots).

// noteWrite learns from the outcome of an upload whether the bucket is full.
func (o *Owner) noteWrite(err error) {
	if err == nil || errors.Is(err, bucket.ErrFull) {
		o.full.Store(err != nil)
	}
}

// despiteFull drops the error of confirm or advance if the bucket has a round of this log, and only
// lacks the room for the newest. The log may then delete, and writes that round as soon as it fits.
func (o *Owner) despiteFull(r round, err error) (round, error) {
	if r.Seen && errors.Is(err, bucket.ErrFull) {
		o.full.Store(true)
		return r, nil
	}
	return r, err
}

// confirmToDelete is Confirm for work that makes room.
func (o *Owner) confirmToDelete(ctx context.Context) (round, error) {
	return o.despiteFull(o.withRound(ctx, o.confirm))
}

// retreat ends an attempt that did not fit. It deletes all but the newest whole snapshot, because
// the room is worth more to records, which otherwise fill the disks. The next attempt comes after
// the whole interval.
func (a *attempt) retreat(ctx context.Context) error {
	if a.before == nil && len(a.earlier) > 0 {
		a.before = a.earlier[0]
	}
	a.mended = nil // the snapshot that stays may have those pieces
	// A list that could not be read this time may be that of the only snapshot.
	if a.before != nil || len(a.lists) == 0 {
		if err := a.prune(ctx, nil); err != nil {
			return fmt.Errorf("making room: %w", err)
		}
	}
	a.state.Attempt = ""
	return a.commitState(ctx)
}
