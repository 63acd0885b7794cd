package tier

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
)

// Packs are deleted one round at a time. A sweep closes a past round's folder to new remote
// references. Once merges and deletions have removed all references to it, the folder is marked for
// deletion and deleted like a single object. That also removes the packs that never got a remote
// reference.

const (
	// packsAtOnce is how many packs are listed and deleted at a time.
	packsAtOnce = 4096
)

// isRoundOver reports whether the sweep begins a new round. With a Keep of less than an hour, packs
// end it sooner. A new round aborts uploads, so it waits for those of other topics, and for the
// merges of past rounds.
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

// closeFolders stops new remote references for the packs of past rounds, so that a sweep can mark
// their folders for deletion.
func (o *Owner) closeFolders(ctx context.Context, folders []string) error {
	var ops []logstore.Op
	for _, folder := range folders {
		ops = append(ops, logstore.Put(folderPrefix+folder, []byte(folderClosed)))
	}
	return o.commitInBatches(ctx, ops)
}

// foldersBefore returns the folders of the rounds before one that are not marked for deletion.
// Failed uploads and former owners leave packs that no key names, so it also checks the beginning
// of the bucket's list. The whole list can have many millions of names.
func (o *Owner) foldersBefore(ctx context.Context, round uint64) ([]string, error) {
	names, _, err := o.listSome(ctx, packsOf(o.opts.Cluster))
	names = slices.DeleteFunc(foldersOf(o.opts.Cluster, slices.Values(names)), o.isDated)
	o.store.Scan(folderPrefix, func(key string, _ []byte) bool {
		names = append(names, strings.TrimPrefix(key, folderPrefix))
		return true
	})
	names = slices.DeleteFunc(names, func(name string) bool { return packRound(o.opts.Cluster, name) >= round })
	return foldersOf(o.opts.Cluster, slices.Values(names)), err
}

func foldersOf(cluster string, packs iter.Seq[string]) []string {
	folders := map[string]bool{}
	for name := range packs {
		if round := packRound(cluster, name); round > 0 {
			folders[Round{cluster, round}.packFolder()] = true
		}
	}
	return slices.Sorted(maps.Keys(folders))
}

// datePacks closes the folders of the rounds before the given one, and marks those that no record
// needs for deletion.
func (o *Owner) datePacks(ctx context.Context, permit Round, before uint64) error {
	folders, err := o.foldersBefore(ctx, before)
	if err == nil {
		err = o.closeFolders(ctx, folders)
	}
	if err != nil {
		return err
	}
	dead := slices.DeleteFunc(o.store.PackMarks(), func(m logstore.PackMark) bool {
		return !m.Dead || packRound(o.opts.Cluster, m.Folder) >= before
	})
	for batch := range slices.Chunk(dead, sweepBatch) {
		if err := o.store.ForgetPackMarks(ctx, batch); err != nil {
			return err
		}
	}
	marked := map[string]bool{}
	for _, m := range o.store.PackMarks() {
		marked[m.Folder] = true
	}
	var forget []logstore.Op
	folders = slices.DeleteFunc(folders, func(folder string) bool { return marked[folder] })
	for _, folder := range folders {
		forget = append(forget, logstore.Remove(folderPrefix+folder))
	}
	if err := o.date(ctx, permit, folders); err != nil {
		return err
	}
	return o.commitInBatches(ctx, forget)
}

// missingPacks lists the folders that live records need, and returns a batch of each lost pack.
func (o *Owner) missingPacks(ctx context.Context) ([]logstore.RemoteObject, error) {
	needed, err := findNeededPacks(ctx, o.store)
	if err != nil {
		return nil, err
	}
	for _, folder := range foldersOf(o.opts.Cluster, maps.Keys(needed)) {
		err := eachListed(ctx, o.bucket, folder, func(e bucket.Entry) error {
			needed.tick(e.Name, e.Size)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(needed)), func(b logstore.RemoteObject) bool { return !o.isLive(b) }), nil
}

// listSome returns up to packsAtOnce names, and whether the prefix may have more.
func (o *Owner) listSome(ctx context.Context, prefix string) (names []string, more bool, err error) {
	enough := errors.New("the listing limit was reached")
	err = eachListed(ctx, o.bucket, prefix, func(e bucket.Entry) error {
		if names = append(names, e.Name); len(names) == packsAtOnce {
			return enough
		}
		return nil
	})
	if errors.Is(err, enough) {
		return names, true, nil
	}
	return names, false, err
}

// removeFolder deletes a round's packs, of which there may be a million. The error is errStalePlan
// if the permission has ended meanwhile.
func (o *Owner) removeFolder(ctx context.Context, permit Round, folder string) error {
	var deleted []string
	for {
		names, more, err := o.listSome(ctx, folder)
		if more && slices.Equal(names, deleted) {
			return fmt.Errorf("the bucket still lists deleted packs in %s", folder)
		}
		deleted = names
		if err == nil {
			err = o.removeAll(ctx, names)
		}
		if err != nil {
			return err
		}
		if !more {
			// A directory and some stores keep an empty folder. It does no harm if this fails.
			_ = remove(ctx, o.bucket, strings.TrimSuffix(folder, "/"))
			return nil
		}
		if err := o.checkPermit(ctx, permit); err != nil {
			return err
		}
	}
}
