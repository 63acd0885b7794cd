package tier

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/internal/upgrade"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// IncompleteError means that a bucket lacks objects that have live records of the log.
type IncompleteError struct{ Missing, Of int }

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("the bucket lacks %d of the %d objects that this broker needs", e.Missing, e.Of)
}

// Adopt makes this copy of the log the owner of the bucket. The former owner notices that before it
// next changes the bucket. Objects that only the former owner needs are deleted after Keep.
//
// Without force, the error is an *IncompleteError if objects are missing, since the bucket may then
// be the wrong one.
func (o *Owner) Adopt(ctx context.Context, force bool) error {
	if err := upgrade.Check(o.store, revision.Tiers, ErrNotUpgraded); err != nil {
		return err
	}
	if force || o.store.CountAllObjects().Live == 0 {
		if err := o.initBucket(ctx); err != nil {
			return err
		}
	}
	if err := reach(ctx, o.bucket); err != nil {
		return err
	}
	live := liveObjects(o.store)
	listed, err := list(ctx, o.bucket, o.opts.Cluster+"/")
	if err != nil {
		return err
	}
	if missing := o.missingOf(live, listed); len(missing) > 0 && !force {
		return &IncompleteError{len(missing), len(live)}
	}
	var highest uint64 // of the rounds in names, in case the bucket has lost its round
	for name := range listed {
		if rest, is := strings.CutPrefix(name, objectsOf(o.opts.Cluster)); is {
			highest = max(highest, sweepOf(rest))
		} else if number, is := snapshotNumber(o.opts.Cluster, name); is {
			highest = max(highest, number)
		}
	}
	_, err = o.withRound(ctx, func(ctx context.Context) (round, error) {
		m, err := o.readMark(ctx)
		if err != nil && !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, errOtherBytes) {
			return round{}, err
		}
		r, err := o.loadRound()
		if err != nil {
			return r, err
		}
		r.Number = max(r.Number, m.Number, highest)
		r.Home, r.Seen, r.Adopted, r.AdoptedAt = o.opts.Home, true, r.Number+1, o.opts.Now()
		if r, err = o.commitNext(ctx, r, true); err != nil {
			return r, err
		}
		return r, o.writeMark(ctx, r)
	})
	if err != nil {
		return err
	}
	o.log.Infof("this broker has adopted the bucket")
	if err := o.noteNewestSnapshot(ctx); err != nil {
		o.log.Warnf("the age of the bucket's snapshot is not known until the next one: %v", err)
	}
	return nil
}

// noteNewestSnapshot makes Status report the bucket's newest snapshot. A restored log knows only
// the one before its own.
func (o *Owner) noteNewestSnapshot(ctx context.Context) (err error) {
	a := &attempt{o: o}
	if a.stored, err = o.load(snapshotKey, &a.state); err != nil {
		return err
	}
	all, err := snapshotsIn(ctx, o.bucket, o.opts.Cluster)
	if err != nil {
		return err
	}
	var at time.Time
	var bytes int64
	if len(all) > 0 {
		s, err := readSnapshot(ctx, o.bucket, all[0].Entry)
		if err != nil {
			return err
		}
		at, bytes = s.Time, s.Bytes()
	}
	if at.Equal(a.state.Time) {
		return nil
	}
	a.state.Time, a.state.Bytes = at, bytes
	return a.commitState(ctx)
}
