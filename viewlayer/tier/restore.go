package tier

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

// Found is a snapshot in a bucket. Snapshot is nil if its list cannot be read, and Err says why.
type Found struct {
	Cluster  string
	Number   uint64
	Snapshot *Snapshot
	Err      error
}

// Listed is a snapshot whose list has not been downloaded.
type Listed struct {
	Cluster string
	Number  uint64
	entry   bucket.Entry
}

// Read downloads and verifies the snapshot's list.
func (l Listed) Read(ctx context.Context, b bucket.Bucket) (*Snapshot, error) {
	return readSnapshot(ctx, b, l.entry)
}

// ListSnapshots returns the snapshots above a number of one log, or of all if cluster is empty.
// They are sorted by log, and the newest of each comes first.
func ListSnapshots(ctx context.Context, b bucket.Bucket, cluster string, above uint64) (all []Listed, err error) {
	if above == 0 {
		err = pieces.Reach(ctx, b)
	}
	clusters := map[string]bool{}
	if cluster != "" {
		clusters[cluster] = true
	} else if err == nil {
		err = eachListed(ctx, b, "", func(e bucket.Entry) error {
			id, _, _ := strings.Cut(e.Name, "/")
			if _, ok := snapshotNumber(id, e.Name); ok {
				clusters[id] = true
			}
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	// Listing a whole bucket can take longer than a frequent snapshot is kept.
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		lists, err := snapshotsIn(bucket.WithListStart(ctx, snapshotName(id, above)), b, id)
		if err != nil {
			return nil, err
		}
		for _, e := range lists {
			if e.number > above {
				all = append(all, Listed{id, e.number, e.Entry})
			}
		}
	}
	return all, nil
}

// FindSnapshots calls SnapshotsAfter for all snapshot numbers.
func FindSnapshots(ctx context.Context, b bucket.Bucket, cluster string) ([]Found, error) {
	return SnapshotsAfter(ctx, b, cluster, 0)
}

// SnapshotsAfter is ListSnapshots, and also reads each snapshot's list.
func SnapshotsAfter(ctx context.Context, b bucket.Bucket, cluster string, number uint64) (all []Found, err error) {
	lists, err := ListSnapshots(ctx, b, cluster, number)
	for _, l := range lists {
		s, err := l.Read(ctx, b)
		all = append(all, Found{l.Cluster, l.Number, s, err})
	}
	return all, err
}

// IsSuperseded reports whether a broker has adopted the bucket since the snapshot. That broker may
// still run, so a log that is restored from the snapshot must not act in its place.
func IsSuperseded(ctx context.Context, b bucket.Bucket, s *Snapshot) (bool, error) {
	m, err := readMark(ctx, b, s.Cluster)
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, pieces.ErrCorrupt) {
		return false, nil // a restore must remain possible
	}
	return m.Adopted > s.Number, err
}

// Restore restores a snapshot's log into a directory. It only reads the bucket. After an error the
// directory cannot be opened, but another Restore may complete it.
func Restore(ctx context.Context, b bucket.Bucket, s *Snapshot, dir string, progress Progress) error {
	r, err := logstore.Restore(nil, dir)
	if err != nil {
		return err
	}
	if err = download(ctx, b, s, r, progress); err == nil {
		err = r.Finish()
	}
	if err != nil {
		return errors.Join(err, r.Abort())
	}
	return nil
}

// CheckRestored lists the bucket, and returns an *IncompleteError if an object or a pack that a
// restored log needs is missing or has the wrong size. No program may use the directory meanwhile.
func CheckRestored(ctx context.Context, b bucket.Bucket, s *Snapshot, dir string) error {
	// This rate prevents the cleaner from starting any work.
	store, err := logstore.Open(logstore.Options{Dir: dir, Offline: true, CleanRate: 1})
	if err != nil {
		return err
	}
	needed, err := findNeeds(ctx, store)
	total := len(needed)
	if err := errors.Join(err, store.Close()); err != nil || total == 0 {
		return err
	}
	err = eachListed(ctx, b, s.Cluster+"/", func(e bucket.Entry) error {
		needed.tick(s.Cluster, e)
		return nil
	})
	if err == nil && len(needed) > 0 {
		return &IncompleteError{len(needed), total}
	}
	return err
}

func download(ctx context.Context, b bucket.Bucket, s *Snapshot, r *logstore.Restoring, progress Progress) error {
	buf, done, total := make([]byte, pieces.Size), int64(0), s.Bytes()
	for _, f := range s.Files {
		file, err := r.Create(f.Name, f.Size)
		if err != nil {
			return err
		}
		for _, piece := range f.split() {
			p := buf[:piece.Length]
			if err := pieces.Download(ctx, b, s.Cluster, piece.Digest, p); err != nil {
				return err
			}
			if _, err := r.WriteAt(file, p, piece.Offset); err != nil {
				return err
			}
			done += int64(len(p))
			progress(done, total)
		}
	}
	return nil
}
