package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/budget"
)

const (
	snapshotKey = "tier/snapshot"
	// A key made of damagedPrefix and a digest marks a piece that a check has found damaged.
	damagedPrefix = "tier/damaged/"
	// Snapshots are incremental if their interval is shorter than this. With a longer one, that
	// would save little.
	incrementalBelow = 5 * time.Minute
	// pieceGrace is how long a piece of incremental snapshots stays after the last list that names
	// it, so that a download can finish.
	pieceGrace = 5 * time.Minute
	// snapshotPause is the longest pause after a failed snapshot, and between two checks of whether
	// one is due.
	snapshotPause = time.Minute
)

var errOvertaken = errors.New("another node has begun a snapshot meanwhile")

type snapshotState struct {
	// Attempt names the snapshot that is in progress, or that has failed. It began in Round.
	Attempt string    `json:"attempt"`
	Round   uint64    `json:"round"`
	Began   time.Time `json:"began"` // when the last attempt began, even if it has ended
	Time    time.Time `json:"time"`  // the time of the newest complete snapshot
	Bytes   int64     `json:"bytes"`
}

// Progress is called with the completed bytes of a long job.
type Progress func(done, total int64)

// pieceCache lets a snapshot skip reading files that this process has already uploaded.
type pieceCache struct {
	healed   int64                     // Stats.HealedFiles when files was reset, because a repair may change a file in place
	files    map[string][]pieces.Piece // by name; a file only grows
	verified map[string]bool           // digests of the pieces that were read back since the last whole snapshot
}

// SnapshotIfDue runs periodically on the leader. It takes a snapshot when SnapshotInterval has
// passed since the last one began. It retries only its own failed attempt sooner, because another
// node's may still be in progress.
func (o *Owner) SnapshotIfDue(ctx context.Context) (next time.Duration, err error) {
	if err := o.taking.LockContext(ctx); err != nil {
		return 0, err
	}
	defer o.taking.Unlock()
	var state snapshotState
	if _, err := o.load(snapshotKey, &state); err != nil || o.opts.SnapshotInterval == 0 {
		return snapshotPause, err
	}
	pause := min(o.opts.SnapshotInterval, snapshotPause)
	due := state.Began.Add(o.opts.SnapshotInterval)
	if state.Attempt != "" && state.Attempt == o.failed {
		due = o.failedAt.Add(pause)
	}
	// A wait beyond the interval means that the clock was set back.
	if wait := due.Sub(o.opts.Now()); 0 < wait && wait <= o.opts.SnapshotInterval {
		return min(wait, pause), nil
	}
	if _, err = o.takeSnapshot(ctx, func(int64, int64) {}); errors.Is(err, ErrNotOwner) {
		return notOwnerPause, nil
	}
	return 0, err
}

// TakeSnapshot copies this node's log to the bucket, and keeps one earlier complete snapshot. The
// snapshot has everything that was confirmed before the call. Pieces that the bucket has already
// are not uploaded again.
func (o *Owner) TakeSnapshot(ctx context.Context, progress Progress) (*Snapshot, error) {
	if err := o.taking.LockContext(ctx); err != nil {
		return nil, err
	}
	defer o.taking.Unlock()
	return o.takeSnapshot(ctx, progress)
}

func (o *Owner) takeSnapshot(ctx context.Context, progress Progress) (_ *Snapshot, err error) {
	if err := o.store.Damage(); err != nil {
		return nil, fmt.Errorf("snapshot skipped, because the log is damaged: %w", err)
	}
	a := &attempt{o: o, progress: progress}
	defer func() {
		if err != nil && a.token != "" {
			o.failed, o.failedAt = a.token, o.opts.Now()
		}
	}()
	if err := a.begin(ctx); err != nil {
		return nil, err
	}
	if err := a.survey(ctx); err != nil {
		return nil, err
	}
	s, err := a.uploadFiles(ctx)
	// The upload may have made an earlier snapshot complete again.
	if i := slices.IndexFunc(a.earlier, a.isWhole); i >= 0 {
		a.before = a.earlier[i]
	}
	if err == nil {
		err = a.publish(ctx, s)
	}
	o.noteWrite(err)
	if errors.Is(err, bucket.ErrFull) {
		return nil, errors.Join(err, a.retreat(ctx))
	} else if err != nil {
		return nil, err
	}
	return s, a.prune(ctx, s)
}

// attempt is one snapshot upload in progress.
type attempt struct {
	o        *Owner
	progress Progress
	token    string
	state    snapshotState
	stored   []byte // the value of snapshotKey, as long as no other attempt has begun

	listed  map[string]int64 // the pieces in the bucket, by name
	sound   map[string]bool  // digests of the pieces that were read back at some time
	lists   []listEntry      // the lists of all snapshots in the bucket
	earlier []*Snapshot      // newest first, up to the first that was complete before the upload
	before  *Snapshot        // the newest earlier snapshot that is complete after the upload
	mended  []logstore.Op    // remove the keys of the damaged pieces, which this attempt replaces or deletes
}

// begin records the attempt in the log, so that no sweep deletes the snapshot's objects.
func (a *attempt) begin(ctx context.Context) error {
	o := a.o
	r, err := o.confirmToDelete(ctx) // in a full bucket, the attempt fails later and calls retreat
	if err != nil {
		return err
	}
	if a.stored, err = o.load(snapshotKey, &a.state); err != nil {
		return err
	}
	a.token = o.opts.Token()
	a.state.Attempt, a.state.Round, a.state.Began = a.token, r.Number, o.opts.Now()
	return a.commitState(ctx)
}

func (a *attempt) commitState(ctx context.Context) error {
	t := logstore.Txn{If: []logstore.Condition{logstore.KeyUnchanged(snapshotKey, a.stored)}, FreesSpace: true}
	a.stored = encode(a.state)
	t.Do = []logstore.Op{logstore.Put(snapshotKey, a.stored)}
	_, err := a.o.store.Commit(ctx, t)
	if errors.Is(err, logstore.ErrConflict) {
		return errOvertaken
	}
	return err
}

// survey finds the pieces that need no upload, and the snapshots that may stay beside the new one.
func (a *attempt) survey(ctx context.Context) (err error) {
	o, cluster := a.o, a.o.opts.Cluster
	if a.listed, err = list(ctx, o.bucket, pieces.Folder(cluster)); err != nil {
		return err
	}
	if a.lists, err = snapshotsIn(ctx, o.bucket, cluster); err != nil {
		return err
	}
	damaged := map[string]bool{}
	o.store.Scan(damagedPrefix, func(key string, _ []byte) bool {
		sum := strings.TrimPrefix(key, damagedPrefix)
		damaged[sum] = true
		delete(o.pieces.verified, sum)
		a.mended = append(a.mended, logstore.Remove(key))
		return true
	})
	a.sound = map[string]bool{}
	for _, e := range a.lists {
		s, err := readSnapshot(ctx, o.bucket, e.Entry)
		if errors.Is(err, pieces.ErrCorrupt) || errors.Is(err, bucket.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		for _, f := range s.Files {
			for _, sum := range f.Pieces {
				a.sound[sum] = !damaged[sum]
			}
		}
		a.earlier = append(a.earlier, s)
		if a.isWhole(s) {
			break
		}
	}
	return nil
}

// isWhole reports whether the bucket has all pieces of the snapshot, and none is known to be
// damaged.
func (a *attempt) isWhole(s *Snapshot) bool { return s.allPieces(a.has) }

func (a *attempt) has(sum string, size int64) bool {
	return (a.sound[sum] || a.o.pieces.verified[sum]) && a.isListed(sum, size)
}

func (a *attempt) isListed(sum string, size int64) bool {
	return a.listed[pieces.Folder(a.o.opts.Cluster)+sum] == size
}

func (o *Owner) isIncremental() bool {
	return 0 < o.opts.SnapshotInterval && o.opts.SnapshotInterval < incrementalBelow
}

func (a *attempt) uploadFiles(ctx context.Context) (*Snapshot, error) {
	o, cache := a.o, &a.o.pieces
	if healed := o.store.Stats().HealedFiles; cache.files == nil || healed != cache.healed {
		*cache = pieceCache{healed, map[string][]pieces.Piece{}, map[string]bool{}}
	}
	s := &Snapshot{
		Version: listVersion, Cluster: o.opts.Cluster, Number: a.state.Round, Time: a.state.Began,
		Home: o.opts.Home, Clustered: o.store.IsFollowing(),
	}
	isIncremental, take := o.isIncremental(), o.store.Snapshot
	if isIncremental {
		take = o.store.IncrementalSnapshot
	}
	local, err := take(ctx)
	if err != nil {
		return nil, err
	}
	defer local.Close() // it only releases files
	s.Sweep = o.currentRound().sweep
	// A broker that is restored from the snapshot must not own the bucket before it is adopted.
	// This also syncs the log, so bytes that were staged after the last transaction are final.
	if _, err := o.advance(ctx, false); err != nil {
		return nil, err
	}
	for _, f := range local.Files {
		s.Files = append(s.Files, snapshotFile{Name: f.Name, Size: f.Size})
	}
	memory := o.store.Memory().Account(budget.ReadAhead, nil)
	defer memory.Set(0)
	var buf []byte
	done, total := int64(0), s.Bytes()
	known := map[string][]pieces.Piece{}
	// The checkpoint is file 0. It goes last, because a later attempt is least likely to use it.
	for n := range s.Files {
		i := (n + 1) % len(s.Files)
		f := local.Files[i]
		plan := pieces.Plan(cache.files[f.Name], f.Size, isIncremental)
		for k, p := range plan {
			if !a.has(p.Digest, p.Length) {
				if int64(len(buf)) < p.Length {
					memory.Set(int(p.Length))
					buf = make([]byte, p.Length)
				}
				if plan[k].Digest, err = a.uploadPiece(ctx, local, i, p.Offset, buf[:p.Length]); err != nil {
					return nil, err
				}
			}
			done += p.Length
			a.progress(done, total)
		}
		s.Files[i] = snapshotFile(pieces.NewFile(f.Name, plan))
		cache.files[f.Name], known[f.Name] = plan, plan
	}
	cache.files = known
	return s, nil
}

// uploadPiece makes sure that the bucket has a piece of a file, and returns its digest.
func (a *attempt) uploadPiece(ctx context.Context, local *logstore.Snapshot, file int, off int64, p []byte) (string, error) {
	o := a.o
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if _, err := local.ReadAt(file, p, off); err != nil && err != io.EOF {
		return "", err
	}
	sum := pieces.Digest(p)
	if a.has(sum, int64(len(p))) {
		return sum, nil
	}
	name := pieces.Folder(o.opts.Cluster) + sum
	delete(o.pieces.verified, sum)
	if err := put(ctx, o.bucket, name, p); err != nil {
		return "", err
	}
	if err := pieces.Download(ctx, o.bucket, o.opts.Cluster, sum, p); err != nil {
		_ = remove(ctx, o.bucket, name) // an older list may name the piece, and the next attempt would trust it
		return "", err
	}
	if a.listed[name] == 0 {
		o.uploaded[name] = true
	}
	o.pieces.verified[sum], a.listed[name] = true, int64(len(p))
	return sum, nil
}

// stillMine returns nil if this log owns the bucket, and no other node has begun a snapshot.
func (a *attempt) stillMine(ctx context.Context) error {
	if _, err := a.o.confirmToDelete(ctx); err != nil {
		return err
	}
	_, err := a.o.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{logstore.KeyUnchanged(snapshotKey, a.stored)}})
	if errors.Is(err, logstore.ErrConflict) {
		return errOvertaken
	}
	return err
}

// publish writes the snapshot's list, which makes the snapshot visible.
func (a *attempt) publish(ctx context.Context, s *Snapshot) error {
	o := a.o
	if err := a.stillMine(ctx); err != nil {
		return err
	}
	name, text := snapshotName(s.Cluster, s.Number), seal(s)
	if err := put(ctx, o.bucket, name, text); err != nil {
		return err
	}
	if _, err := readSnapshot(ctx, o.bucket, bucket.Entry{Name: name, Size: int64(len(text))}); err != nil {
		return err
	}
	clear(o.pieces.verified)
	a.state.Attempt, a.state.Time, a.state.Bytes = "", s.Time, s.Bytes()
	return a.commitState(ctx)
}

// prune deletes the lists and pieces that neither s nor the previous snapshot needs, unless an
// adoption protects them. Lists are deleted first, so that no list outlives its pieces. The keys of
// damaged pieces are deleted last.
func (a *attempt) prune(ctx context.Context, s *Snapshot) error {
	r, err := a.o.loadRound()
	if err != nil {
		return err
	}
	sparings := r.activeSparings(a.o.opts.Now())
	spared, err := a.sparedSnapshots(ctx, sparings)
	if err != nil {
		return err
	}
	kept := maps.Clone(spared)
	for _, own := range []*Snapshot{s, a.before} {
		if own != nil {
			kept[own.Number] = own
		}
	}
	var names []string
	for _, e := range a.lists {
		if _, isKept := kept[e.number]; !isKept {
			names = append(names, e.Name)
		}
	}
	expired := a.expiredPieces(s, kept)
	if s != nil && len(sparings) > 0 {
		expired = a.o.withoutForeign(expired)
	}
	maps.DeleteFunc(a.o.uploaded, func(name string, _ bool) bool { return a.listed[name] == 0 })
	for _, group := range [][]string{names, expired} {
		for batch := range slices.Chunk(group, sweepBatch) {
			if err := a.stillMine(ctx); errors.Is(err, errOvertaken) {
				return nil // the next snapshot deletes the rest
			} else if err != nil {
				return err
			}
			if err := a.o.removeAll(ctx, batch); err != nil {
				return fmt.Errorf("deleting an old snapshot: %w", err)
			}
		}
	}
	return a.o.commitInBatches(ctx, a.mended)
}

// expiredPieces returns the pieces that no kept snapshot uses, and whose grace period is over.
// Without a new snapshot s there is no grace period, because the caller is freeing space.
func (a *attempt) expiredPieces(s *Snapshot, kept map[uint64]*Snapshot) (names []string) {
	o, now := a.o, a.o.opts.Now()
	used, hasGrace := map[string]bool{}, s != nil && o.isIncremental()
	for _, k := range kept {
		maps.Copy(used, k.digests())
	}
	unused := map[string]time.Time{}
	for name := range a.listed {
		if used[strings.TrimPrefix(name, pieces.Folder(o.opts.Cluster))] {
			continue
		}
		unused[name] = cmp.Or(o.unused[name], now)
		if !hasGrace || now.Sub(unused[name]).Abs() >= pieceGrace {
			names = append(names, name)
		}
	}
	o.unused = unused
	return names
}

// expireSnapshots deletes all snapshots if they are turned off and the last is older than Keep.
// They would otherwise keep every dead object in the bucket forever.
func (o *Owner) expireSnapshots(ctx context.Context) (err error) {
	if o.opts.SnapshotInterval > 0 {
		return nil
	}
	if err := o.taking.LockContext(ctx); err != nil {
		return err
	}
	defer o.taking.Unlock()
	a := &attempt{o: o}
	if a.stored, err = o.load(snapshotKey, &a.state); err != nil {
		return err
	}
	r, err := o.loadRound()
	if before := o.opts.Now().Add(-o.opts.Keep); err != nil || a.state.Began.After(before) || r.AdoptedAt.After(before) {
		return err
	}
	if a.lists, err = snapshotsIn(ctx, o.bucket, o.opts.Cluster); err != nil {
		return err
	}
	if a.listed, err = list(ctx, o.bucket, pieces.Folder(o.opts.Cluster)); err != nil {
		return err
	}
	if err := a.prune(ctx, nil); err != nil || a.stored == nil {
		return err
	}
	a.state = snapshotState{}
	if string(a.stored) == string(encode(a.state)) {
		return nil
	}
	return a.commitState(ctx)
}
