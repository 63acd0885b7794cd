package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// relistsMax is how often an update restarts after a missing piece before it fails.
const relistsMax = 2

// ErrAmbiguous means that Options.Cluster is needed.
var ErrAmbiguous = errors.New("the bucket has snapshots of several brokers: list them with -list, and choose one with -cluster-id")

var errNoSnapshot = errors.New("the bucket has no snapshot of the primary; check tier.url and the cluster ID")

type Options struct {
	Bucket bucket.Bucket
	Dir    string
	// Cluster is the primary's ID. It defaults to that of the directory's snapshot, and then to the
	// only one in the bucket.
	Cluster  string
	Progress tier.Progress

	fs vfs.FS // nil means the operating system's
}

// Follower updates a standby's directory, and holds its lock until Close. Only one goroutine may
// call Update. Current and Metrics are safe for concurrent use.
type Follower struct {
	opts Options
	dir  directory
	lock io.Closer

	// verified has the leading pieces that this process has read or written in each file.
	verified      map[string][]pieces.Piece
	isVerified    bool   // the whole current snapshot has been verified
	isSettled     bool   // the last settle has succeeded
	local, remote []byte // each holds one piece
	// incomplete has the lists of newer snapshots that lacked a piece, by number.
	incomplete map[uint64]incompleteSnapshot

	current              atomic.Pointer[tier.Snapshot]
	downloaded, failures atomic.Int64
}

// Open locks a new directory or a standby's, and recovers from an interrupted update.
func Open(o Options) (*Follower, error) {
	d := directory{cmp.Or[vfs.FS](o.fs, vfs.OS), o.Dir}
	if err := d.fs.MkdirAll(d.dir); err != nil {
		return nil, err
	}
	lock, err := logstore.Lock(d.fs, d.dir)
	if err != nil {
		return nil, fmt.Errorf("locking %s: %w", d.dir, err)
	}
	f := &Follower{opts: o, dir: d, lock: lock, verified: map[string][]pieces.Piece{}, incomplete: map[uint64]incompleteSnapshot{}}
	if err := f.resume(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return f, nil
}

func (f *Follower) resume() error {
	if err := f.settle(); err != nil {
		return err
	}
	if s := f.Current(); s != nil {
		if f.opts.Cluster = cmp.Or(f.opts.Cluster, s.Cluster); f.opts.Cluster != s.Cluster {
			return fmt.Errorf("%s is a standby of the cluster ID %q; use a new directory for another broker", f.dir.dir, s.Cluster)
		}
		return nil
	}
	names, err := f.dir.fs.List(f.dir.dir)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, logFileName.MatchString) && !f.dir.has(datadir.Restoring) {
		return fmt.Errorf("the log in %s has been opened, and may have new data: move it away, or name a new directory", f.dir.dir)
	}
	if err := f.dir.mark(datadir.Restoring); err != nil {
		return err
	}
	return f.dir.mark(markName)
}

func (f *Follower) settle() error {
	s, err := f.dir.settle()
	if s != nil {
		f.current.Store(s)
	}
	f.isSettled = err == nil
	return err
}

func (f *Follower) Close() error { return f.lock.Close() }

// Current returns the snapshot in the directory, or nil before the first one is complete.
func (f *Follower) Current() *tier.Snapshot { return f.current.Load() }

// Update brings the directory to the newest snapshot. If that snapshot has a missing or corrupt
// part, Update returns the error, but still advances to an earlier snapshot where it can. The first
// successful call has also verified the existing files, and replaced damaged ones.
func (f *Follower) Update(ctx context.Context) error {
	err := f.update(ctx)
	// The primary deletes the pieces of old snapshots, so a long download may need a newer list.
	for range relistsMax {
		if errors.Is(err, bucket.ErrNotFound) {
			err = f.update(ctx)
		}
	}
	if err != nil {
		f.failures.Add(1)
	}
	return err
}

// find returns the bucket's snapshots that may be applied, the newest first.
func (f *Follower) find(ctx context.Context) ([]tier.Listed, error) {
	s := f.Current()
	if s != nil && f.isVerified {
		return tier.ListSnapshots(ctx, f.opts.Bucket, s.Cluster, s.Number)
	} else if s != nil { // the directory's own snapshot has yet to be verified
		if err := pieces.Reach(ctx, f.opts.Bucket); err != nil {
			return nil, err
		}
		if found, err := tier.ListSnapshots(ctx, f.opts.Bucket, s.Cluster, s.Number-1); err != nil || len(found) > 0 {
			return found, err
		}
	}
	found, err := tier.ListSnapshots(ctx, f.opts.Bucket, f.opts.Cluster, 0)
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, errNoSnapshot
	case found[0].Cluster != found[len(found)-1].Cluster:
		return nil, ErrAmbiguous
	case s != nil && found[0].Number < s.Number:
		return nil, fmt.Errorf("the newest snapshot in the bucket (%d) is older than the standby's; check tier.url", found[0].Number)
	}
	f.opts.Cluster = found[0].Cluster
	return slices.DeleteFunc(found, func(e tier.Listed) bool { return s != nil && e.Number < s.Number }), nil
}

// update applies the newest intact snapshot, and returns the first error.
func (f *Follower) update(ctx context.Context) error {
	found, first := f.find(ctx)
	if first != nil {
		return first
	}
	defer f.trimIncomplete()
	for _, e := range f.candidates(found) {
		err := f.try(ctx, e)
		if err != nil && first == nil {
			first = fmt.Errorf("snapshot %d: %w", e.Number, err)
		}
		if !errors.Is(err, bucket.ErrNotFound) && !errors.Is(err, pieces.ErrCorrupt) {
			break
		}
	}
	return first
}

func (f *Follower) apply(ctx context.Context, s *tier.Snapshot) error {
	if !f.isSettled { // a committed update may be pending, whose staged files must not change
		if err := f.settle(); err != nil {
			return err
		}
	}
	if current := f.Current(); current != nil && s.Number < current.Number {
		return nil
	}
	err := cmp.Or(f.download(ctx, s), f.settle())
	f.isVerified = f.isVerified || err == nil
	return err
}
