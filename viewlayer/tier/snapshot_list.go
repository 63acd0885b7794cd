package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
)

const (
	listVersion = 1
	// listMax bounds the list of a snapshot. It is enough for 30 TiB on a node's disk.
	listMax = 256 << 20
)

// errNewerSnapshot wraps errors.ErrUnsupported, so that the download is not repeated.
var errNewerSnapshot = fmt.Errorf("written by a newer release of Polylog: %w", errors.ErrUnsupported)

// Snapshot describes a copy of a node's log in the bucket.
type Snapshot struct {
	Version int       `json:"version"`
	Cluster string    `json:"cluster"`
	Number  uint64    `json:"number"` // the round in which it was taken
	Time    time.Time `json:"time"`
	Home    string    `json:"home"`
	// Sweep is the last round whose packs the snapshot may need.
	Sweep uint64 `json:"sweep,omitempty"`
	// Clustered means that the log was a copy of a replicated log.
	Clustered bool           `json:"clustered"`
	Files     []snapshotFile `json:"files"`
}

type snapshotFile pieces.File

func (f snapshotFile) split() []pieces.Piece { return pieces.File(f).Split() }

// Bytes returns the total size of the snapshot's files.
func (s *Snapshot) Bytes() (n int64) {
	for _, f := range s.Files {
		n += f.Size
	}
	return n
}

func (s *Snapshot) allPieces(ok func(sum string, size int64) bool) bool {
	for _, f := range s.Files {
		for _, p := range f.split() {
			if !ok(p.Digest, p.Length) {
				return false
			}
		}
	}
	return true
}

// digests returns the set of the snapshot's pieces. s may be nil.
func (s *Snapshot) digests() map[string]bool {
	if s == nil {
		return nil
	}
	all := map[string]bool{}
	for _, f := range s.Files {
		for _, sum := range f.Pieces {
			all[sum] = true
		}
	}
	return all
}

func snapshotName(cluster string, number uint64) string {
	return fmt.Sprintf("%s%012d", snapshotsOf(cluster), number)
}

func snapshotNumber(cluster, name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(strings.TrimPrefix(name, snapshotsOf(cluster)), 10, 63)
	return number, err == nil && name == snapshotName(cluster, number)
}

type listEntry struct {
	bucket.Entry
	number uint64
}

func snapshotsIn(ctx context.Context, b bucket.Bucket, cluster string) (all []listEntry, err error) {
	sizes, err := list(ctx, b, snapshotsOf(cluster))
	if err != nil {
		return nil, err
	}
	for name, size := range sizes {
		if number, ok := snapshotNumber(cluster, name); ok {
			all = append(all, listEntry{bucket.Entry{Name: name, Size: size}, number})
		}
	}
	slices.SortFunc(all, func(a, b listEntry) int { return cmp.Compare(b.number, a.number) })
	return all, nil
}

func readSnapshot(ctx context.Context, b bucket.Bucket, e bucket.Entry) (*Snapshot, error) {
	p, err := pieces.Get(ctx, b, e.Name, make([]byte, min(max(e.Size, 0), listMax)))
	if err != nil {
		return nil, err
	}
	s := &Snapshot{}
	switch err = unseal(p, s); {
	case s.Version > listVersion:
		err = errNewerSnapshot
	case err != nil || e.Name != snapshotName(s.Cluster, s.Number) || slices.ContainsFunc(s.Files, isMalformed):
		err = pieces.ErrCorrupt
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.Name, err)
	}
	return s, nil
}

func isMalformed(f snapshotFile) bool { return !pieces.File(f).IsValid() }
