// Package pieces describes how the files of a snapshot are split into objects of the bucket.
//
// A piece is named by its SHA-256. A file normally consists of pieces of Size bytes and a shorter
// last one. Frequent snapshots instead add a small piece for each addition to a growing file, and
// replace the small pieces with a full one when the file reaches the next multiple of Size.
package pieces

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
)

const (
	// Size is the length of a full piece.
	Size = 8 << 20
	// smallMax bounds the small pieces of a file, because every snapshot lists them all.
	smallMax = 128
	// settledSize is the length from which a small piece is kept when smallMax is reached. Such
	// pieces fill at most half of smallMax.
	settledSize = 2 * Size / smallMax
	// StallLimit is how long a transfer may make no progress.
	StallLimit = 2 * time.Minute
)

// ErrCorrupt means that an object does not match its checksum.
var ErrCorrupt = errors.New("the data read from the bucket differs from what was written")

type File struct {
	Name   string   `json:"name"`
	Size   int64    `json:"size"`
	Pieces []string `json:"pieces"` // their digests
	// Lengths has the length of each piece. It is absent if all pieces but the last are full.
	Lengths []int64 `json:"lengths,omitempty"`
}

type Piece struct {
	Offset, Length int64
	Digest         string
}

func (p Piece) End() int64 { return p.Offset + p.Length }

// End returns the number of bytes in the leading pieces of a file.
func End(all []Piece) int64 {
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].End()
}

func NewFile(name string, all []Piece) File {
	f, isUneven := File{Name: name, Size: End(all)}, false
	for _, p := range all {
		f.Pieces, f.Lengths = append(f.Pieces, p.Digest), append(f.Lengths, p.Length)
		isUneven = isUneven || p.Offset%Size != 0
	}
	if !isUneven {
		f.Lengths = nil
	}
	return f
}

func (f File) Split() []Piece {
	all := make([]Piece, 0, len(f.Pieces))
	for i, digest := range f.Pieces {
		p := Piece{End(all), min(Size, f.Size-End(all)), digest}
		if i < len(f.Lengths) {
			p.Length = f.Lengths[i]
		}
		all = append(all, p)
	}
	return all
}

// IsValid reports whether the pieces are well formed, and add up to the file.
func (f File) IsValid() bool {
	all := f.Split()
	isMalformed := func(p Piece) bool {
		return p.Length < 1 || p.Length > Size || len(p.Digest) != 2*sha256.Size || strings.Trim(p.Digest, "0123456789abcdef") != ""
	}
	return f.Size > 0 && End(all) == f.Size && (f.Lengths == nil || len(f.Lengths) == len(all)) && !slices.ContainsFunc(all, isMalformed)
}

// Plan splits a file that has grown to size. It reuses the earlier pieces where it can, and gives
// new pieces no digest. Unless isIncremental is set, only the last piece is small.
func Plan(earlier []Piece, size int64, isIncremental bool) []Piece {
	if End(earlier) > size {
		earlier = nil
	}
	kept := int(End(earlier) / Size) // the full pieces
	switch small := earlier[kept:]; {
	case End(earlier) == size && len(small) == 1:
		kept++
	case !isIncremental || size/Size > int64(kept):
	case len(small) < smallMax:
		kept += len(small)
	default:
		kept += slices.IndexFunc(small, func(p Piece) bool { return p.Length < settledSize })
	}
	all := slices.Clone(earlier[:kept])
	for at := End(all); at < size; at = End(all) {
		all = append(all, Piece{Offset: at, Length: min(Size, size-at)})
	}
	return all
}

// Digest returns the checksum that names a piece.
func Digest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// Folder returns the prefix of the names of a cluster's pieces.
func Folder(cluster string) string { return cluster + "/pieces/" }

// Download fills data, which has the length of the piece, and verifies it.
func Download(ctx context.Context, b bucket.Bucket, cluster, digest string, data []byte) error {
	name := Folder(cluster) + digest
	got, err := Get(ctx, b, name, data)
	if err == nil && (len(got) < len(data) || Digest(data) != digest) {
		return fmt.Errorf("%s: %w", name, ErrCorrupt)
	}
	return err
}

// Get reads the beginning of an object into p, and returns the part of p that it has filled.
func Get(ctx context.Context, b bucket.Bucket, name string, p []byte) ([]byte, error) {
	transfer := bucket.UntilStalled(ctx, StallLimit)
	defer transfer.End()
	n, err := b.Get(transfer, name, 0, p)
	return p[:n], err
}
