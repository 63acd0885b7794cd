package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

// EntryHeaderSize is the number of bytes before an entry's metadata.
//
//	 0  u32  CRC-32C of bytes 4 .. 24+metadata length (not of the batches: each carries its own CRC, repeated in the metadata),
//	         exclusive-or the salt in the segment's header
//	 4  u32  length of the whole entry in bytes, this header included
//	 8  u64  sequence number
//	16  u32  unsynced: sequence number minus the highest one known to be durable when this entry was written; 2^32-1: that is too far back to be told
//	20  u24  length of the metadata
//	23  u8   kind
//	24       metadata, then the batches, back to back
//
// All integers are little-endian (the batches inside are Kafka's, big-endian).
const EntryHeaderSize = 24

// MaxMetadata is the largest metadata of one entry, in bytes: what the 24-bit length holds.
const MaxMetadata = 1<<24 - 1

// MaxEntry is the largest entry in bytes. A batch may have 64 MiB (record.MaxBatchSize); the rest
// is room for metadata.
const MaxEntry = 64<<20 + MaxMetadata + EntryHeaderSize

// Kind tells what an entry is.
type Kind uint8

const (
	// KindTxn is a transaction. Its operations are replayed at recovery.
	KindTxn Kind = 1
	// KindKept is a batch that cleaning copied from an older file. It holds bytes only and is never
	// replayed.
	KindKept Kind = 2
	// KindStaged holds bytes without metadata or checksum. Later transactions of the same file may
	// point to batches in them. It is never replayed.
	KindStaged Kind = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum is the CRC-32C used by every part of the on-disk format.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// Entry is one framed entry. Meta and Body point into the buffer it was read from.
type Entry struct {
	Seq      uint64
	Unsynced uint32
	Kind     Kind
	Pos      uint32 // file position of the entry's header
	Meta     []byte
	Body     []byte // the batches
	// File reads the file in which a Scanner has found the entry.
	File io.ReaderAt
}

// UnsyncedUnknown is the value at which Entry.Unsynced saturates.
const UnsyncedUnknown = math.MaxUint32

// Unsynced computes Entry.Unsynced: how far seq is ahead of the highest durable sequence number.
func Unsynced(seq, durable uint64) uint32 { return uint32(min(seq-durable, UnsyncedUnknown)) }

// Durable returns the highest sequence number known to be durable when the entry was written. It
// returns 0 if Unsynced is saturated, because subtracting that value could report unsynced entries
// as durable.
func (e *Entry) Durable() uint64 {
	if e.Unsynced == UnsyncedUnknown || uint64(e.Unsynced) > e.Seq {
		return 0
	}
	return e.Seq - uint64(e.Unsynced)
}

// Size is the number of bytes that the entry takes in the file.
func (e *Entry) Size() int { return EntryHeaderSize + len(e.Meta) + len(e.Body) }

// BodyPos is the position in the file of the first batch.
func (e *Entry) BodyPos() uint32 { return e.Pos + EntryHeaderSize + uint32(len(e.Meta)) }

// FinishEntry writes the header of an entry whose metadata is at
// b[EntryHeaderSize:EntryHeaderSize+metaLen] and whose batches fill the rest of b.
//
// Each segment has a random salt, so that a message that contains an encoded entry cannot be
// mistaken for a real entry.
func FinishEntry(b []byte, salt uint32, seq uint64, unsynced uint32, kind Kind, metaLen int) {
	_ = b[EntryHeaderSize-1]
	binary.LittleEndian.PutUint32(b[4:], uint32(len(b)))
	binary.LittleEndian.PutUint64(b[8:], seq)
	binary.LittleEndian.PutUint32(b[16:], unsynced)
	binary.LittleEndian.PutUint32(b[20:], uint32(metaLen)|uint32(kind)<<24)
	binary.LittleEndian.PutUint32(b, salt^Checksum(b[4:EntryHeaderSize+metaLen]))
}

// impliedSalt returns the salt that would make the CRC of the entry at b valid.
func impliedSalt(b []byte, metaLen int) uint32 {
	return binary.LittleEndian.Uint32(b) ^ Checksum(b[4:EntryHeaderSize+metaLen])
}

// ErrNoEntry means that the bytes are zero where an entry would begin: the end of what was written.
var ErrNoEntry = errors.New("no entry")

// ErrBadEntry means that the bytes are not a whole, undamaged entry.
var ErrBadEntry = errors.New("bad entry")

// entryLengths returns the entry and metadata lengths from the header at b, and whether they are
// plausible.
func entryLengths(b []byte) (size, metaLen int, ok bool) {
	size = int(binary.LittleEndian.Uint32(b[4:]))
	metaLen = int(binary.LittleEndian.Uint32(b[20:]) & MaxMetadata)
	return size, metaLen, size >= EntryHeaderSize+metaLen && size <= MaxEntry
}

// entrySize is like entryLengths, but returns a descriptive error.
func entrySize(b []byte) (size, metaLen int, err error) {
	size, metaLen, ok := entryLengths(b)
	switch {
	case size == 0:
		for _, c := range b[:EntryHeaderSize] {
			if c != 0 {
				return 0, 0, fmt.Errorf("%w: length 0 but the header is not empty", ErrBadEntry)
			}
		}
		return 0, 0, ErrNoEntry
	case !ok:
		return 0, 0, fmt.Errorf("%w: invalid length %d with %d bytes of metadata (the maximum length is %d)",
			ErrBadEntry, size, metaLen, MaxEntry)
	}
	return size, metaLen, nil
}

// ParseEntry reads the entry at the start of b and checks its CRC. The caller must verify the
// batches in Body.
func ParseEntry(b []byte, salt uint32) (Entry, error) {
	if len(b) < EntryHeaderSize {
		for _, c := range b {
			if c != 0 {
				return Entry{}, fmt.Errorf("%w: truncated header: only %d bytes", ErrBadEntry, len(b))
			}
		}
		return Entry{}, ErrNoEntry
	}
	size, metaLen, err := entrySize(b)
	if err != nil {
		return Entry{}, err
	}
	if size > len(b) {
		return Entry{}, fmt.Errorf("%w: claims %d bytes, but only %d remain", ErrBadEntry, size, len(b))
	}
	if got, want := salt^Checksum(b[4:EntryHeaderSize+metaLen]), binary.LittleEndian.Uint32(b); got != want {
		return Entry{}, fmt.Errorf("%w: CRC is %08x, stored %08x", ErrBadEntry, got, want)
	}
	kind := Kind(b[23])
	if kind < KindTxn || kind > KindStaged {
		return Entry{}, fmt.Errorf("%w: kind %d is unknown to this version", ErrBadEntry, kind)
	}
	return Entry{
		Seq:      binary.LittleEndian.Uint64(b[8:]),
		Unsynced: binary.LittleEndian.Uint32(b[16:]),
		Kind:     kind,
		Meta:     b[EntryHeaderSize : EntryHeaderSize+metaLen : EntryHeaderSize+metaLen],
		Body:     b[EntryHeaderSize+metaLen : size : size],
	}, nil
}
