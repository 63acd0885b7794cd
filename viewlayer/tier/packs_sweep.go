package tier

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Packs are deleted a round at a time. A sweep closes a past round's folder to stubs, merges and
// deletions end its marks, and the folder is then dated and deleted as one object is. That also
// removes the packs that never got a stub.

const (
	// packsAtOnce is how many names of packs are listed, and then deleted by deletesAtOnce requests.
	packsAtOnce   = 4096
	deletesAtOnce = 32
)

// isRoundOver reports whether the sweep begins a new round. With a Keep of less than an hour, packs
// end it sooner. It then waits for the merges and uploads that a new round would abort.
func (o *Owner) isRoundOver(r round) bool {
	age := o.opts.Now().Sub(r.Swept)
	if !o.swept || age >= sweepInterval {
		return true
	}
	if age < o.opts.Keep || o.uploading.Load() > 0 {
		return false
	}
	marks, current := o.store.PackMarks(), Round{o.opts.Cluster, r.Sweep}.packFolder()
	return o.isFolderOpen(current) && !slices.ContainsFunc(marks, func(m logstore.PackMark) bool { return m.Folder != current })
}

// closeFolders ends the stubs for the packs of the rounds before one.
func (o *Owner) closeFolders(ctx context.Context, before uint64) error {
	var ops []logstore.Op
	o.store.Scan(openPrefix, func(key string, _ []byte) bool {
		if packRound(o.opts.Cluster, strings.TrimPrefix(key, openPrefix)) < before {
			ops = append(ops, logstore.Remove(key))
		}
		return true
	})
	return o.commitInBatches(ctx, ops)
}

// sweepPacks dates the folders that no live record needs, and returns the packs that are missing.
func (o *Owner) sweepPacks(ctx context.Context, permit Round) (missing []logstore.RemoteObject, err error) {
	isClosed := func(folder string) bool {
		round := packRound(o.opts.Cluster, folder)
		return 0 < round && round < permit.sweep && !o.isFolderOpen(folder)
	}
	dead := slices.DeleteFunc(o.store.PackMarks(), func(m logstore.PackMark) bool { return !m.Dead || !isClosed(m.Folder) })
	for batch := range slices.Chunk(dead, sweepBatch) {
		if err := o.store.ForgetPackMarks(ctx, batch); err != nil {
			return nil, err
		}
	}
	needed, err := findNeededPacks(ctx, o.store) // before the list, which then has all that it names
	if err != nil {
		return nil, err
	}
	listed := map[uint64]bool{}
	err = eachListed(ctx, o.bucket, packsOf(o.opts.Cluster), func(e bucket.Entry) error {
		needed.tick(e.Name, e.Size)
		listed[packRound(o.opts.Cluster, e.Name)] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	unneeded := map[string]bool{}
	for round := range listed {
		if folder := (Round{o.opts.Cluster, round}).packFolder(); isClosed(folder) {
			unneeded[folder] = true
		}
	}
	for _, m := range o.store.PackMarks() { // last, because only a closed folder gets no more marks
		delete(unneeded, m.Folder)
	}
	missing = slices.DeleteFunc(slices.Collect(maps.Values(needed)), func(b logstore.RemoteObject) bool { return !o.isLive(b) })
	return missing, o.date(ctx, permit, slices.Sorted(maps.Keys(unneeded)))
}

var errEnoughListed = errors.New("enough names are listed")

// removeFolder deletes a round's packs, of which there may be a million. The error is errStalePlan
// if the permission has ended meanwhile.
func (o *Owner) removeFolder(ctx context.Context, permit Round, folder string) error {
	for {
		var names []string
		listErr := eachListed(ctx, o.bucket, folder, func(e bucket.Entry) error {
			if names = append(names, e.Name); len(names) == packsAtOnce {
				return errEnoughListed
			}
			return nil
		})
		if listErr != nil && !errors.Is(listErr, errEnoughListed) {
			return listErr
		}
		if err := o.removeAll(ctx, names); err != nil {
			return err
		}
		if listErr == nil {
			// A directory and some stores keep an empty folder. It does no harm if this fails.
			_ = remove(ctx, o.bucket, strings.TrimSuffix(folder, "/"))
			return nil
		}
		if err := o.checkPermit(ctx, permit); err != nil {
			return err
		}
	}
}

// removeAll deletes objects side by side, until a request fails.
func (o *Owner) removeAll(ctx context.Context, names []string) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	logstore.InParallel(nil, deletesAtOnce, len(names), func(i int) {
		if ctx.Err() != nil {
			return
		}
		if err := remove(ctx, o.bucket, names[i]); err != nil {
			fail(err)
		}
	})
	return context.Cause(ctx)
}
