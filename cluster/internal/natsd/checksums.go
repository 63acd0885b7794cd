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

// recordHash checks the records of one block of NATS.
type recordHash struct {
	hash   hash.Hash64
	hashed int
}

// NewRecordHash takes the key from the name of the block's store and the number of the block.
func NewRecordHash(block string) *recordHash {
	store, number := path.Base(path.Dir(path.Dir(block))), strings.TrimSuffix(path.Base(block), ".blk")
	key := sha256.Sum256([]byte(store + "-" + number))
	h, _ := highwayhash.New64(key[:]) // the key has the right length
	return &recordHash{hash: h}
}

// matches checks a record that comes without its length. The subject's length is not hashed either.
func (h *recordHash) matches(record Fields) bool {
	end := len(record) - hashBytes
	h.hashed += end
	h.hash.Reset()
	h.hash.Write(record[:recordHeadBytes-2])
	h.hash.Write(record[recordHeadBytes:end])
	return h.hash.Sum64() == binary.LittleEndian.Uint64(record[end:])
}

// RaftRecord returns the length of the sound record of a Raft log with which rest begins, or 0.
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

// BlockState is what a check has found in a block of a Raft log.
type BlockState int

const (
	BlockSound BlockState = iota
	BlockTorn             // the last write has not reached the disk whole, so it was never acknowledged
	BlockDamaged
)

// CheckRaftBlock tells damage from a torn write. NATS syncs each entry of a Raft log, so only the
// last record of the last block can be torn. Tombstones share a sync, and a tear among them counts
// as damage.
func (r *Store) CheckRaftBlock(block string, isLast bool) BlockState {
	content, _ := fs.ReadFile(r.Files, block) // NATS reports a block that is unreadable
	h, before, rest := NewRecordHash(block), uint64(0), Fields(content)
	for length := h.RaftRecord(rest); length > 0; length = h.RaftRecord(rest) {
		before, rest = max(before, SequenceOf(rest)), rest[length:]
	}
	if len(rest) == 0 {
		return BlockSound
	}
	// A torn write may leave zeros, which can only lower a sequence.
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

// sectorBytes is the least that a disk writes at once.
const sectorBytes = 512

// looksTorn reports whether the unsound end of a block, which begins at an offset, lacks some
// bytes: it is shorter than its length says, or has zeros at its end or in a whole sector. Bytes
// that have changed in any other way are damage.
func (h *recordHash) looksTorn(end Fields, offset int) bool {
	record := end
	length := record.number(4)
	if len(record) >= recordHeadBytes+hashBytes && h.matches(record) {
		// Only what the hash leaves out has changed, and a tear can only have zeroed the length.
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

// SequenceOf returns the sequence of the record with which rest begins, or 0 for a tombstone.
func SequenceOf(rest Fields) uint64 {
	rest.take(4)
	if sequence := rest.number(8); sequence&tombstoneBit == 0 {
		return sequence &^ erasedBit
	}
	return 0
}

// CheckStreamBlock reports whether a record of a block has a wrong hash, and whether one does not
// follow the one before it.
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
