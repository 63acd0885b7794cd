package object

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/polylog-broker/polylog/logstore/record"
)

const (
	// MinSize is the size below which an object is not worth the cost of a manifest entry and its
	// requests.
	MinSize = 4 << 20
	// MaxSize limits the total size of an object's batches. It equals the maximum batch size.
	MaxSize = record.MaxBatchSize
	// BlockSize bounds a block that has more than one batch.
	BlockSize = 1 << 20

	version    = 1
	magic      = "PLOGOBJT"
	entrySize  = 32
	footerSize = 32
	// blocksMax is an upper bound, because any two adjacent blocks together exceed BlockSize.
	blocksMax = 2*MaxSize/BlockSize + 1
)

var (
	// ErrDamaged means that the bucket has returned other bytes than those that were written.
	ErrDamaged = errors.New("the object is damaged")
	// ErrVersion means that a newer program has written the object.
	ErrVersion = errors.New("the object has a newer format than this program reads")

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	be         = binary.BigEndian
)

func checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }

func damaged(name, format string, args ...any) error {
	return fmt.Errorf("%s: %w: %s", name, ErrDamaged, fmt.Sprintf(format, args...))
}

// Info is the metadata needed to read and verify an object.
type Info struct {
	Shard       uint64
	First, Next int64 // the object covers the offsets from First up to Next
	Size        int64 // object size in bytes
	Bytes       int64 // total size of the batches
	Records     int64 // number of records
	MaxTime     int64 // the newest timestamp, or -1 if no record has one
	IndexSize   int32 // size of the index and footer
	Sum         uint32
}

// Append appends the Info's encoding to dst.
func (i Info) Append(dst []byte) []byte {
	dst = append(dst, version)
	for _, v := range [...]int64{int64(i.Shard), i.First, i.Next, i.Bytes, i.Records, i.MaxTime, int64(i.IndexSize), int64(i.Sum)} {
		dst = binary.AppendVarint(dst, v)
	}
	return dst
}

// ParseInfo decodes the Info at the start of b.
func ParseInfo(b []byte) (info Info, rest []byte, err error) {
	if len(b) > 0 && b[0] > version {
		return Info{}, nil, ErrVersion
	}
	if len(b) == 0 || b[0] != version {
		return Info{}, nil, errInfo
	}
	rest = b[1:]
	var v [8]int64
	for i := range v {
		var n int
		if v[i], n = binary.Varint(rest); n <= 0 {
			return Info{}, nil, errInfo
		}
		rest = rest[n:]
	}
	info = Info{
		Shard: uint64(v[0]), First: v[1], Next: v[2], Size: v[3] + v[6], Bytes: v[3],
		Records: v[4], MaxTime: v[5], IndexSize: int32(v[6]), Sum: uint32(v[7]),
	}
	if !info.isValid() {
		return Info{}, nil, errInfo
	}
	return info, rest, nil
}

var errInfo = errors.New("invalid object metadata")

// isValid reports whether a Writer could have made the Info.
func (i Info) isValid() bool {
	entries := int(i.IndexSize) - footerSize
	return 0 <= i.First && i.First < i.Next && 0 < i.Bytes && i.Bytes <= MaxSize &&
		0 < entries && entries <= blocksMax*entrySize && entries%entrySize == 0 && i.Size == i.Bytes+int64(i.IndexSize)
}
