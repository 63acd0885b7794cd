package natsd

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io/fs"
	"path"
	"strings"

	"github.com/minio/highwayhash"
)

// searchBytesMax bounds the bytes that are hashed in the search for a valid record after a damaged
// one. The bound is needed because a payload can look like any number of long records.
const searchBytesMax = 1 << 30

// recordHash verifies the record checksums in one JetStream block file.
type recordHash struct {
	hash   hash.Hash64
	hashed int
}

// NewRecordHash derives the hash key from the block's store name and number.
func NewRecordHash(block string) *recordHash {
	store, number := path.Base(path.Dir(path.Dir(block))), strings.TrimSuffix(path.Base(block), ".blk")
	key := sha256.Sum256([]byte(store + "-" + number))
	h, _ := highwayhash.New64(key[:]) // the key has the right length
	return &recordHash{hash: h}
}

// matches verifies the checksum of a record, given without its length prefix. The checksum does not
// cover the subject's length.
func (h *recordHash) matches(record Fields) bool {
	end := len(record) - hashBytes
	h.hashed += end
	h.hash.Reset()
	h.hash.Write(record[:recordHeadBytes-2])
	h.hash.Write(record[recordHeadBytes:end])
	return h.hash.Sum64() == binary.LittleEndian.Uint64(record[end:])
}

// RaftRecord returns the length of the valid Raft log record at the start of rest, or 0.
func (h *recordHash) RaftRecord(rest Fields) int {
	record := rest.take(rest.number(4) - 4)
	if len(record) < recordHeadBytes+hashBytes {
		return 0
	}
	if hasSubject := binary.LittleEndian.Uint16(record[recordHeadBytes-2:]) > 0; hasSubject || !h.matches(record) {
		return 0
	}
	return 4 + len(record)
}

// BlockState is the result of checking a block of a Raft log.
type BlockState int

const (
	BlockSound BlockState = iota
	BlockTorn             // the last write is incomplete, so it was never acknowledged
	BlockDamaged
)

// CheckRaftBlock distinguishes corruption from a torn write. NATS syncs each entry of a Raft log,
// so only the last record of the last block can be torn. Tombstones share a sync, and a tear among
// them counts as damage.
func (r *Store) CheckRaftBlock(block string, isLast bool) BlockState {
	content, _ := fs.ReadFile(r.Files, block) // NATS reports a block that is unreadable
	h, before, rest := NewRecordHash(block), uint64(0), Fields(content)
	for length := h.RaftRecord(rest); length > 0; length = h.RaftRecord(rest) {
		before, rest = max(before, SequenceOf(rest)), rest[length:]
	}
	if len(rest) == 0 {
		return BlockSound
	}
	// A torn write leaves zeros, which can lower a sequence number but never raise it.
	if !isLast || before > 0 && SequenceOf(rest) > before+1 || !h.looksTorn(rest, len(content)-len(rest)) {
		return BlockDamaged
	}
	for h.hashed = 0; len(rest) > 0 && h.hashed < searchBytesMax; rest = rest[1:] {
		if h.RaftRecord(rest) > 0 {
			return BlockDamaged
		}
	}
	return BlockTorn
}

// sectorBytes is the unit that a disk writes atomically.
const sectorBytes = 512

// looksTorn reports whether a block's invalid tail, which starts at offset, could be a torn write.
// That requires it to be truncated, to end in zeros, or to have a zeroed sector. Anything else is
// corruption.
func (h *recordHash) looksTorn(end Fields, offset int) bool {
	record := end
	length := record.number(4)
	if len(record) >= recordHeadBytes+hashBytes && h.matches(record) {
		// The checksum matches, so only unhashed fields changed. A torn write could only have
		// zeroed the length.
		return len(bytes.Trim(end[:min(4, sectorBytes-offset%sectorBytes)], "\x00")) == 0
	}
	if len(end) < 4 || length > uint64(len(end)) || end[len(end)-1] == 0 {
		return true
	}
	for size := sectorBytes - offset%sectorBytes; len(end) > 0; size = sectorBytes {
		size = min(size, len(end))
		if len(bytes.Trim(end[:size], "\x00")) == 0 {
			return true
		}
		end = end[size:]
	}
	return false
}

// SequenceOf returns the sequence of the record at the start of rest, or 0 for a tombstone.
func SequenceOf(rest Fields) uint64 {
	rest.take(4)
	if sequence := rest.number(8); sequence&tombstoneBit == 0 {
		return sequence &^ erasedBit
	}
	return 0
}

// CheckStreamBlock reports whether a block has a record with a bad checksum, and whether its
// sequence numbers have a gap.
func (r *Store) CheckStreamBlock(block string) (hasWrongHash, hasGap bool) {
	h, before := NewRecordHash(block), uint64(0)
	r.eachRawRecord(block, func(record Fields) error {
		hasWrongHash = hasWrongHash || !h.matches(record)
		if sequence := record.number(8) &^ erasedBit; sequence&tombstoneBit == 0 {
			hasGap = hasGap || before > 0 && sequence != before+1
			before = sequence
		}
		return nil
	}) // NATS reports a block that is unreadable
	return hasWrongHash, hasGap
}
