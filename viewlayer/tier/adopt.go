package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// IncompleteError means that a bucket lacks objects or packs that have live records of the log.
type IncompleteError struct{ Missing, Of int }

func (e *IncompleteError) Error() string {
	return fmt.Sprintf("the bucket lacks %d of the %d objects that this broker needs", e.Missing, e.Of)
}

// ErrOwnerRuns means that the bucket does not show that its owner has stopped.
var ErrOwnerRuns = errors.New("the bucket's owner may still be running")

// needs holds the objects and packs that have live records, by name.
type needs map[string]logstore.RemoteObject

func findNeeds(ctx context.Context, store *logstore.Store) (needs, error) {
	needed, err := findNeededPacks(ctx, store) // list packs first, because a merge moves their records to an object
	if err != nil {
		return nil, err
	}
	for _, object := range liveObjects(store) {
		needed[object.Name] = object
	}
	return needs(needed), nil
}

// tick removes a bucket entry from the list of needed objects, unless it has the wrong size.
func (n needs) tick(cluster string, e bucket.Entry) {
	if packRound(cluster, e.Name) > 0 {
		neededPacks(n).tick(e.Name, e.Size)
	} else if e.Size == n[e.Name].Size {
		delete(n, e.Name)
	}
}

// roundInName returns the round of an object, a snapshot or a pack, or 0 for any other name.
func roundInName(cluster, name string) uint64 {
	if rest, is := strings.CutPrefix(name, objectsOf(cluster)); is {
		return sweepOf(rest)
	}
	if number, is := snapshotNumber(cluster, name); is {
		return number
	}
	return packRound(cluster, name)
}

// adoptionGap is how many rounds a new owner skips. If the bucket is a replica, the former owner's
// last snapshots can still arrive, and must not outrank the new ones. The gap covers several days
// of snapshots.
const adoptionGap = 1_000_000

// silenceMargin allows for an owner's restart, and for a difference between two sites' clocks.
const silenceMargin = time.Minute

// Insistence says which of its checks an adoption skips.
type Insistence uint8

const (
	CheckAll     Insistence = iota
	ReplaceOwner            // the owner may still be running
	Force                   // objects may be missing too
)

// Adopt makes this copy of the log the owner of the bucket. The former owner notices this before
// its next deletion, and keeps uploading for at most confirmedFor. Objects that only the former
// owner needs are deleted after Keep, as are snapshots that are newer than this log
// (Status.Spared).
//
// The error is an *IncompleteError if objects are missing, since the bucket may then be the wrong
// one. It matches ErrOwnerRuns if this copy may be only a rehearsal.
func (o *Owner) Adopt(ctx context.Context, how Insistence) error {
	needed, err := findNeeds(ctx, o.store)
	if err != nil {
		return err
	}
	total := len(needed)
	if how == Force || total == 0 {
		if err := o.initBucket(ctx); err != nil {
			return err
		}
	}
	if err := pieces.Reach(ctx, o.bucket); err != nil {
		return err
	}
	var highest uint64 // the highest round in any object name, in case the bucket has lost its round
	packByRound := map[uint64]string{}
	err = eachListed(ctx, o.bucket, o.opts.Cluster+"/", func(e bucket.Entry) error {
		needed.tick(o.opts.Cluster, e)
		packByRound[packRound(o.opts.Cluster, e.Name)] = e.Name
		highest = max(highest, roundInName(o.opts.Cluster, e.Name))
		return nil
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(needed, func(_ string, object logstore.RemoteObject) bool { return !o.isLive(object) })
	if len(needed) > 0 && how != Force {
		return &IncompleteError{len(needed), total}
	}
	_, err = o.withRound(ctx, func(ctx context.Context) (round, error) {
		m, err := o.readMark(ctx)
		if err != nil && !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, pieces.ErrCorrupt) {
			return round{}, err
		}
		r, err := o.loadRound()
		if err != nil {
			return r, err
		}
		if how == CheckAll && o.mayOwnerRun(r, m) {
			return r, fmt.Errorf("%w: it last wrote at %s in %s", ErrOwnerRuns, m.Time.UTC().Format(time.RFC3339), m.Home)
		}
		// A bucket replica's round can be so old that a copy of the log recognizes it.
		if AwaitsAdoption(o.store) || o.isCopied(r) || !r.knows(m) || highest > r.Number {
			r.Number = max(r.Number, m.Number, highest) + adoptionGap
			if err := o.spareNewer(ctx, &r); err != nil {
				return r, err
			}
		}
		r.Home, r.Seen, r.Adopted, r.AdoptedAt = o.opts.Home, true, r.Number+1, o.opts.Now()
		if r, err = o.commitNext(ctx, r, true); err != nil {
			return r, err
		}
		if err := o.writeMark(ctx, r); err != nil {
			return r, err
		}
		return r, o.commitInBatches(ctx, []logstore.Op{logstore.Remove(unadoptedKey), logstore.Remove(replacedKey)})
	})
	if err == nil { // the log does not know the former owner's folders
		err = o.closeFolders(ctx, foldersOf(o.opts.Cluster, maps.Values(packByRound)))
	}
	if err != nil {
		return err
	}
	o.log.Infof("this broker has adopted the bucket")
	if err := o.noteNewestSnapshot(ctx); err != nil {
		o.log.Warnf("cannot determine the age of the bucket's snapshot until the next snapshot is taken: %v", err)
	}
	return nil
}

// mayOwnerRun reports whether this log's original, or its replacement, may still run. A running
// owner writes a round with each snapshot and sweep, so it counts as stopped once it has missed
// two. It must also have written none since the restore, because the adoption discards that data.
func (o *Owner) mayOwnerRun(r round, m mark) bool {
	isOwner := r.knows(m) && r.Home == o.opts.Home && !AwaitsAdoption(o.store)
	if isOwner || !o.isCopied(r) && !o.isReplacedBy(r, m) {
		return false
	}
	pause := min(cmp.Or(o.opts.SnapshotInterval, sweepInterval), sweepInterval)
	hasRunSince := r.Time.Before(o.opts.Restored) && m.Time.After(o.opts.Restored)
	return hasRunSince || o.opts.Now().Sub(m.Time) < 2*pause+silenceMargin
}

// noteNewestSnapshot makes Status report the bucket's newest snapshot. A restored log knows only
// the snapshot before the one that it was restored from.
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
