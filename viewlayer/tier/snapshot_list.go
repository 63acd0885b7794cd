package tier

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	listVersion = 1
	// pieceSize is the size of all pieces of a file but its last.
	pieceSize = 8 << 20
	// listMax bounds the list of a snapshot. It is enough for 30 TiB on a node's disk.
	listMax = 256 << 20
)

var errNewerSnapshot = errors.New("a newer release of Polylog has written it")

// Snapshot describes a copy of a node's log in the bucket.
type Snapshot struct {
	Version int       `json:"version"`
	Cluster string    `json:"cluster"`
	Number  uint64    `json:"number"` // the round in which it was taken
	Time    time.Time `json:"time"`
	Home    string    `json:"home"`
	// Sweep is the last round whose packs the snapshot may need.
	Sweep uint64 `json:"sweep,omitempty"`
	// Clustered says that the log followed a replicated log.
	Clustered bool           `json:"clustered"`
	Files     []snapshotFile `json:"files"`
}

type snapshotFile struct {
	Name   string   `json:"name"`
	Size   int64    `json:"size"`
	Pieces []string `json:"pieces"` // their digests
}

// Bytes returns the size of the snapshot's files together.
func (s *Snapshot) Bytes() (n int64) {
	for _, f := range s.Files {
		n += f.Size
	}
	return n
}

// lengthOf returns the size of the file's piece i.
func (f *snapshotFile) lengthOf(i int) int64 { return min(pieceSize, f.Size-int64(i)*pieceSize) }

func (f *snapshotFile) pieceCount() int { return int((f.Size + pieceSize - 1) / pieceSize) }

func snapshotName(cluster string, number uint64) string {
	return fmt.Sprintf("%s%012d", snapshotsOf(cluster), number)
}

func snapshotNumber(cluster, name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(strings.TrimPrefix(name, snapshotsOf(cluster)), 10, 63)
	return number, err == nil && name == snapshotName(cluster, number)
}

// listEntry is the list of a snapshot, as the bucket lists it.
type listEntry struct {
	bucket.Entry
	number uint64
}

// snapshotsIn returns the log's snapshots, the newest first.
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

// readSnapshot downloads and verifies the list of a snapshot.
func readSnapshot(ctx context.Context, b bucket.Bucket, e bucket.Entry) (*Snapshot, error) {
	p, err := get(ctx, b, e.Name, make([]byte, min(max(e.Size, 0), listMax)))
	if err != nil {
		return nil, err
	}
	s := &Snapshot{}
	switch err = unseal(p, s); {
	case s.Version > listVersion:
		err = errNewerSnapshot
	case err != nil || e.Name != snapshotName(s.Cluster, s.Number) || slices.ContainsFunc(s.Files, isMalformed):
		err = errOtherBytes
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.Name, err)
	}
	return s, nil
}

func isMalformed(f snapshotFile) bool {
	isNoDigest := func(sum string) bool { return len(sum) != 2*sha256.Size }
	return f.Size < 1 || len(f.Pieces) != f.pieceCount() || slices.ContainsFunc(f.Pieces, isNoDigest)
}

// readPiece fills p, which has the piece's size, and verifies it.
func readPiece(ctx context.Context, b bucket.Bucket, cluster, sum string, p []byte) error {
	name := piecesOf(cluster) + sum
	got, err := get(ctx, b, name, p)
	if err == nil && digest(got) != sum {
		return fmt.Errorf("%s: %w", name, errOtherBytes)
	}
	return err
}
