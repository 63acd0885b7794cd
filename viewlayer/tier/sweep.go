package tier

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	// A key made of deadPrefix and an object's name records since when the log has not needed the
	// object. The packs of a round share one key, named after their folder.
	deadPrefix = "tier/dead/"
	// missingKey has the number of objects that the last sweep found missing, if there were any.
	missingKey = "tier/missing"

	sweepInterval = time.Hour
	// missingInterval is the time between sweeps while objects are missing, so that the report ends
	// soon after they are restored.
	missingInterval = time.Minute
	// sweepBatch keeps a transaction small enough to be accepted on a full disk.
	sweepBatch = 100
	// missingNamed is how many missing objects a sweep names in the log.
	missingNamed = 5
)

// death records when the log stopped needing an object. Snapshots of later rounds do not need it
// either.
type death struct {
	Time  time.Time `json:"time"`
	Round uint64    `json:"round"`
}

// Sweep runs periodically on the leader. It marks the objects that the log no longer needs, deletes
// those that have been marked for Keep and that no snapshot needs, and reports missing objects. It
// does nothing for a copy of the log.
func (o *Owner) Sweep(ctx context.Context) (next time.Duration, err error) {
	if err := o.sweeping.LockContext(ctx); err != nil {
		return 0, err
	}
	defer o.sweeping.Unlock()
	missing, err := o.sweep(ctx)
	if errors.Is(err, ErrNotOwner) {
		o.noteSweep(nil)
		return notOwnerPause, nil
	}
	o.noteSweep(err)
	next = min(max(o.opts.Keep/2, time.Second), sweepInterval)
	if missing > 0 {
		next = min(next, missingInterval)
	}
	return next, err
}

func (o *Owner) noteSweep(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sweepErr = err
}

func (o *Owner) sweep(ctx context.Context) (missing int, err error) {
	r, err := o.withRound(ctx, o.confirm)
	stillOpen := r.Sweep // the first round whose packs may get remote references after this sweep
	if err == nil && o.isRoundOver(r) {
		r, err = o.advance(ctx, true)
		o.swept = o.swept || err == nil
	} else if r.Seen && errors.Is(err, bucket.ErrFull) {
		r = o.endRoundOfPacks(ctx, r)
	}
	if r, err = o.despiteFull(r, err); err != nil {
		return 0, err
	}
	permit := Round{o.opts.Cluster, r.Sweep}
	// Read the manifest after the round and before the listing. It then has all objects of earlier
	// rounds that it will ever have, and the listing has every object that it names.
	objects := o.store.AllObjects()
	listed, err := list(ctx, o.bucket, objectsOf(o.opts.Cluster))
	if err != nil {
		return 0, err
	}
	lostPacks, unchecked := o.missingPacks(ctx) // deletion does not depend on this check
	lost := append(o.missingOf(objects, listed), lostPacks...)
	if unchecked == nil {
		err = o.reportMissing(ctx, lost)
	}
	if err == nil {
		err = o.datePacks(ctx, permit, stillOpen)
	}
	if err != nil {
		return 0, err
	}
	if err := o.dateDead(ctx, permit, objects); err != nil {
		return 0, err
	}
	for _, object := range objects {
		delete(listed, object.Name)
	}
	if err := o.dateUnknown(ctx, permit, listed); err != nil {
		return 0, err
	}
	if err := o.expireSnapshots(ctx); err != nil {
		return 0, err
	}
	if err := o.deleteDue(ctx, permit); err != nil && !errors.Is(err, errStalePlan) {
		return len(lost), err
	}
	return len(lost), unchecked
}

func liveObjects(store *logstore.Store) []logstore.RemoteObject {
	return slices.DeleteFunc(store.AllObjects(), func(object logstore.RemoteObject) bool { return object.Dead })
}

// missingOf returns the objects that still have live records, and are not listed with their size.
func (o *Owner) missingOf(objects []logstore.RemoteObject, listed map[string]int64) (missing []logstore.RemoteObject) {
	for _, object := range objects {
		if listed[object.Name] != object.Size && o.isLive(object) {
			missing = append(missing, object)
		}
	}
	return missing
}

// isLive reports whether a live record must be read from an object, or from a batch of a pack.
func (o *Owner) isLive(object logstore.RemoteObject) bool {
	if packRound(o.opts.Cluster, object.Name) > 0 {
		object.From = max(object.From, o.store.Floor(object.Shard))
	}
	live, _ := o.store.LiveBetween(object.Shard, object.From, object.To) // a dropped shard has none
	return live > 0
}

func (o *Owner) reportMissing(ctx context.Context, missing []logstore.RemoteObject) error {
	var before int
	if _, err := o.load(missingKey, &before); err != nil || before == len(missing) {
		return err
	}
	op := logstore.Remove(missingKey)
	if len(missing) == 0 {
		o.log.Infof("the bucket has all objects again")
	} else {
		op = logstore.Put(missingKey, encode(len(missing)))
		var names []string
		for _, object := range missing[:min(len(missing), missingNamed)] {
			names = append(names, object.Name)
		}
		o.log.Errorf("objects with live records are missing from the bucket or have the wrong size: %d, among them %s; "+
			"'polylog tier check' names their topics", len(missing), strings.Join(names, ", "))
	}
	_, err := o.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{op}, FreesSpace: true})
	return err
}

// dating returns the transaction that marks objects which the log no longer needs for deletion.
func (o *Owner) dating(permit Round, names []string) (logstore.Txn, error) {
	var state snapshotState // read this first, because a snapshot ends in a later round than it began
	_, stateErr := o.load(snapshotKey, &state)
	r, err := o.loadRound()
	d := death{o.opts.Now(), r.Number}
	if state.Attempt == "" || state.Round < r.Number {
		d.Round-- // this round's snapshot has not begun yet
	}
	t := logstore.Txn{If: []logstore.Condition{permit.Condition()}, FreesSpace: true}
	value := encode(d)
	for _, name := range names {
		t.Do = append(t.Do, logstore.Put(deadPrefix+name, value))
	}
	return t, errors.Join(stateErr, err)
}

// dateDead moves the objects without live records from the manifest to the keys that mark them for
// deletion.
func (o *Owner) dateDead(ctx context.Context, permit Round, objects []logstore.RemoteObject) error {
	dead := slices.DeleteFunc(slices.Clone(objects), func(object logstore.RemoteObject) bool { return !object.Dead })
	for batch := range slices.Chunk(dead, sweepBatch) {
		var names []string
		for _, object := range batch {
			names = append(names, object.Name)
		}
		t, err := o.dating(permit, names)
		if err == nil {
			err = o.store.ForgetObjects(ctx, batch, t)
		}
		if conflict, is := errors.AsType[*logstore.ConflictError](err); is && conflict.Condition >= len(t.If) {
			continue // an upload has moved a local start offset; the next sweep retries
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sweepOf returns the round with which the last part of an object's name begins, or 0.
func sweepOf(base string) uint64 {
	digits, _, has := strings.Cut(base, "-")
	if n, err := strconv.ParseUint(digits, 10, 63); has && err == nil {
		return n
	}
	return 0
}

// dateUnknown marks the objects that failed uploads and former owners have left. It skips this
// round's objects, whose transactions may still commit, and objects with names that no broker
// generates.
func (o *Owner) dateUnknown(ctx context.Context, permit Round, unknown map[string]int64) error {
	var names []string
	for name := range unknown {
		sweep := sweepOf(strings.TrimPrefix(name, objectsOf(o.opts.Cluster)))
		if 0 < sweep && sweep < permit.sweep {
			names = append(names, name)
		}
	}
	return o.date(ctx, permit, names)
}

func (o *Owner) isDated(name string) bool {
	_, dated := o.store.Get(deadPrefix + name)
	return dated
}

// date marks objects for deletion, unless they are already marked.
func (o *Owner) date(ctx context.Context, permit Round, names []string) error {
	names = slices.DeleteFunc(names, o.isDated)
	for batch := range slices.Chunk(names, sweepBatch) {
		t, err := o.dating(permit, batch)
		if err == nil {
			_, err = o.store.Commit(ctx, t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dueObjects returns the objects that have been dead for Keep, and that no snapshot needs. Without
// sparesKept, only a snapshot that is in progress counts.
func (o *Owner) dueObjects(ctx context.Context, sparesKept bool) (due []string, err error) {
	if o.store.Count(deadPrefix) == 0 {
		return nil, nil
	}
	r, err := o.loadRound()
	if err != nil {
		return nil, err
	}
	oldest, err := o.oldestSnapshot(ctx, sparesKept)
	if err != nil {
		return nil, err
	}
	before := o.opts.Now().Add(-o.opts.Keep)
	// The former owner and its snapshots may have needed objects that this copy dropped long ago.
	if r.AdoptedAt.After(before) || r.Adopted > oldest {
		return nil, nil
	}
	o.store.Moment().Scan(deadPrefix, func(key string, value []byte) bool {
		var d death
		if err = json.Unmarshal(value, &d); err != nil {
			err = fmt.Errorf("reading the key %s: %w", key, err)
		} else if !d.Time.After(before) && d.Round < oldest {
			due = append(due, strings.TrimPrefix(key, deadPrefix))
		}
		return err == nil
	})
	return due, err
}

// oldestSnapshot returns the lowest round of the snapshots that are in the bucket or in progress.
func (o *Owner) oldestSnapshot(ctx context.Context, withKept bool) (uint64, error) {
	oldest := uint64(math.MaxUint64)
	var state snapshotState // read this first, so that a snapshot that ends meanwhile appears in the listing
	if _, err := o.load(snapshotKey, &state); err != nil {
		return 0, err
	}
	if state.Attempt != "" {
		oldest = state.Round
	}
	if !withKept {
		return oldest, nil
	}
	kept, err := snapshotsIn(ctx, o.bucket, o.opts.Cluster)
	if len(kept) > 0 {
		oldest = min(oldest, kept[len(kept)-1].number)
	}
	return oldest, err
}

var errStalePlan = errors.New("bucket sweep interrupted by another sweep or by 'polylog tier adopt'")

// checkPermit is called before each batch of deletions.
func (o *Owner) checkPermit(ctx context.Context, permit Round) error {
	now, err := o.confirmToDelete(ctx)
	if err == nil && now.Sweep != permit.sweep {
		return errStalePlan
	}
	return err
}

func (o *Owner) deleteDue(ctx context.Context, permit Round) error {
	full := o.full.Swap(false) // the next refusal sets it again
	due, err := o.dueObjects(ctx, true)
	if err == nil && len(due) == 0 && full {
		due, err = o.dueWhenFull(ctx)
	}
	if err == nil && len(due) > 0 {
		err = o.store.Sync(ctx) // a power loss must not undo the merge of a deleted pack
	}
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(due, sweepBatch) {
		if err := o.checkPermit(ctx, permit); err != nil {
			return err
		}
		t := logstore.Txn{FreesSpace: true}
		for _, name := range batch {
			if packRound(o.opts.Cluster, name) > 0 {
				err = o.removeFolder(ctx, permit, name)
			} else {
				err = remove(ctx, o.bucket, name)
			}
			if err != nil {
				return err
			}
			t.Do = append(t.Do, logstore.Remove(deadPrefix+name))
		}
		if _, err := o.store.Commit(ctx, t); err != nil {
			return err
		}
	}
	return nil
}
