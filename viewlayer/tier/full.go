package tier

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

// A full bucket accepts no snapshot, and perhaps not even a new round. Deletion must not depend on
// either, or the bucket would stay full (docs/internals/tiering.md#snapshots).

// noteWrite records from an upload's outcome whether the bucket is full.
func (o *Owner) noteWrite(err error) {
	if err == nil || errors.Is(err, bucket.ErrFull) {
		o.full.Store(err != nil)
	}
}

// despiteFull ignores the error of confirm or advance if the bucket holds this log's round, but
// lacks space for the newest. The log may then delete objects, and writes that round once it fits.
func (o *Owner) despiteFull(r round, err error) (round, error) {
	if r.Seen && errors.Is(err, bucket.ErrFull) {
		o.full.Store(true)
		return r, nil
	}
	return r, err
}

// confirmToDelete is like Confirm, for work that frees space.
func (o *Owner) confirmToDelete(ctx context.Context) (round, error) {
	return o.despiteFull(o.withRound(ctx, o.confirm))
}

// endRoundOfPacks starts a new round only in the log, if the last round's packs cannot be deleted
// otherwise. Those packs may be all that fills the bucket. It returns the current round.
func (o *Owner) endRoundOfPacks(ctx context.Context, r round) round {
	if o.isRoundOver(r) && o.isFolderOpen(Round{o.opts.Cluster, r.Sweep}.packFolder()) && len(r.Earlier) < tokensMax {
		if next, err := o.commitNext(ctx, r, true); err == nil { // on error, the next sweep retries
			return next
		}
	}
	return r
}

// dueWhenFull returns the packs and objects that only the kept snapshots still need, because the
// newer snapshots that would release them do not fit. A snapshot keeps the packs whose records may
// be in a kept object.
func (o *Owner) dueWhenFull(ctx context.Context) ([]string, error) {
	due, err := o.dueObjects(ctx, false)
	if err != nil || len(due) == 0 {
		return nil, err
	}
	named, err := o.lastSweepOfSnapshots(ctx)
	if err != nil {
		return nil, err
	}
	if unnamed := slices.DeleteFunc(slices.Clone(due), func(name string) bool { return packRound(o.opts.Cluster, name) <= named }); len(unnamed) > 0 {
		return unnamed, nil
	}
	merged := o.lastRoundOfObjects(due)
	due = slices.DeleteFunc(due, func(name string) bool {
		round := packRound(o.opts.Cluster, name)
		return 0 < round && round <= merged
	})
	if len(due) == 0 {
		o.log.Warnf("the bucket is full, and merged packs cannot be deleted while its snapshot refers to them; raise the " +
			"bucket's quota, or set tier.snapshot_interval to 0, which deletes the snapshot after tier.keep")
	} else {
		o.log.Warnf("the bucket is full: deleting %d objects whose records were deleted more than tier.keep ago. A "+
			"snapshot still refers to them, so a broker restored from it will lack those records", len(due))
	}
	return due, nil
}

// lastRoundOfObjects returns the newest round of an object that is not due. No such object has
// records of a later round's packs. due is sorted.
func (o *Owner) lastRoundOfObjects(due []string) (last uint64) {
	for _, object := range o.store.AllObjects() {
		last = max(last, roundInName(o.opts.Cluster, object.Name))
	}
	o.store.Moment().Scan(deadPrefix+objectsOf(o.opts.Cluster), func(key string, _ []byte) bool {
		name := key[len(deadPrefix):]
		if _, isDue := slices.BinarySearch(due, name); !isDue {
			last = max(last, roundInName(o.opts.Cluster, name))
		}
		return true
	})
	return last
}

// lastSweepOfSnapshots returns the last round whose packs a kept snapshot may need.
func (o *Owner) lastSweepOfSnapshots(ctx context.Context) (last uint64, err error) {
	kept, err := snapshotsIn(ctx, o.bucket, o.opts.Cluster)
	for _, e := range kept {
		if s, err := readSnapshot(ctx, o.bucket, e.Entry); err == nil {
			last = max(last, s.Sweep)
		} else {
			last = math.MaxUint64 // the list may be readable later
		}
	}
	return last, err
}

// retreat ends a snapshot attempt that did not fit. It deletes all but the newest complete
// snapshot, because the space is better used for records, which would otherwise fill the disks. The
// next attempt waits for a full interval.
func (a *attempt) retreat(ctx context.Context) error {
	if a.before == nil && len(a.earlier) > 0 {
		a.before = a.earlier[0]
	}
	a.mended = nil // the remaining snapshot may use those pieces
	// A list that could not be read this time may belong to the only snapshot.
	if a.before != nil || len(a.lists) == 0 {
		if err := a.prune(ctx, nil); err != nil {
			return fmt.Errorf("freeing space in the bucket: %w", err)
		}
	}
	a.state.Attempt = ""
	return a.commitState(ctx)
}
