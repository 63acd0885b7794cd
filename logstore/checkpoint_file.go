package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/polylog-broker/polylog/logstore/bitmap"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A checkpoint file is a header and blocks of items. docs/internals/log-format.md describes the
// layout.
//
//	header, 64 bytes: [8] "PLOGCKP1", u32 version, u32 zero, u64 seq, u64 next shard, u64 shards, u64 keys,
//	                  u64 hash of the state, u32 zero, u32 CRC-32C of the 60 bytes before
//	block:            u32 length of the items, u32 CRC-32C of them, items
//	shard item:       u8 1, uvarint number, first, next - first, u64 digest, uvarint length of the bitmap of deleted offsets, bitmap
//	key item:         u8 2, key, value (each a uvarint length and bytes)
const (
	checkpointMagic      = "PLOGCKP1"
	checkpointHeaderSize = 64
	checkpointBlock      = 256 << 10 // target size of a block
	maxCheckpointBlock   = 1 << 30

	// All versions share one layout, and exist to make older releases reject the file. Version 2
	// has a manifest, whose remote records older releases would treat as lost. Version 3 has pack
	// marks, whose packs older releases would never merge or delete.
	checkpointVersion       = 1
	checkpointVersionRemote = 2
	checkpointVersionPacks  = 3

	itemShard = 1
	itemKey   = 2
)

// errBadCheckpoint means that a checkpoint file is damaged or incomplete.
var errBadCheckpoint = errors.New("bad checkpoint")

func checkpointHeader(st *state) []byte {
	h := make([]byte, checkpointHeaderSize)
	copy(h, checkpointMagic)
	version := uint32(checkpointVersion)
	if st.HasKeys(machine.PackMarkPrefix) {
		version = checkpointVersionPacks
	} else if st.HasKeys(machine.ObjectPrefix) {
		version = checkpointVersionRemote
	}
	binary.LittleEndian.PutUint32(h[8:], version)
	binary.LittleEndian.PutUint64(h[16:], st.Seq)
	binary.LittleEndian.PutUint64(h[24:], uint64(st.NextShard))
	binary.LittleEndian.PutUint64(h[32:], uint64(st.Shards.Count))
	binary.LittleEndian.PutUint64(h[40:], uint64(st.KV.Map.Len()))
	binary.LittleEndian.PutUint64(h[48:], st.Hash())
	binary.LittleEndian.PutUint32(h[60:], segment.Checksum(h[:60]))
	return h
}

// writeCheckpoint writes st to f and returns the file's size. st must not change during the call.
func writeCheckpoint(f vfs.File, st *state) (int64, error) {
	w := &blockWriter{f: f, buf: make([]byte, 8, 4<<10)}
	h := checkpointHeader(st)
	if _, w.err = f.WriteAt(h, 0); w.err != nil {
		return 0, w.err
	}
	w.pos = checkpointHeaderSize
	var deleted bitmap.Encoder
	st.Shards.All(func(id Shard, sh *machine.ShardState) bool {
		sh.Deleted.Present(sh.First, sh.Next, func(r Range) bool {
			deleted.Add(r.From, r.To)
			return true
		})
		bm := deleted.Finish()
		w.buf = append(w.buf, itemShard)
		w.buf = binary.AppendUvarint(w.buf, uint64(id))
		w.buf = binary.AppendUvarint(w.buf, uint64(sh.First))
		w.buf = binary.AppendUvarint(w.buf, uint64(sh.Next-sh.First))
		w.buf = binary.LittleEndian.AppendUint64(w.buf, sh.Digest)
		w.buf = binary.AppendUvarint(w.buf, uint64(len(bm)))
		w.buf = append(w.buf, bm...)
		return w.flushIfFull()
	})
	if w.err != nil {
		return 0, w.err
	}
	st.KV.Map.Scan(func(k string, v []byte) bool {
		w.buf = append(w.buf, itemKey)
		w.buf = appendString(w.buf, k)
		w.buf = binary.AppendUvarint(w.buf, uint64(len(v)))
		w.buf = append(w.buf, v...)
		return w.flushIfFull()
	})
	if w.err == nil && len(w.buf) > 8 {
		w.flush()
	}
	return w.pos, w.err
}

type blockWriter struct {
	f   vfs.File
	pos int64
	buf []byte // room for the block's header, then items
	err error
}

func (w *blockWriter) flushIfFull() bool {
	if len(w.buf) >= checkpointBlock {
		w.flush()
	}
	return w.err == nil
}

func (w *blockWriter) flush() {
	items := w.buf[8:]
	binary.LittleEndian.PutUint32(w.buf, uint32(len(items)))
	binary.LittleEndian.PutUint32(w.buf[4:], segment.Checksum(items))
	if _, w.err = w.f.WriteAt(w.buf, w.pos); w.err == nil {
		w.pos += int64(len(w.buf))
		w.buf = w.buf[:8]
	}
}

func badCheckpoint(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errBadCheckpoint, fmt.Sprintf(format, args...))
}

// readCheckpoint reads a checkpoint file of size bytes and verifies all of it, the hash included.
func readCheckpoint(r io.ReaderAt, size int64) (*state, error) {
	h, err := readCheckpointHeader(r, size)
	if err != nil {
		return nil, err
	}
	u := func(i int) uint64 { return binary.LittleEndian.Uint64(h[i:]) }
	st := newState()
	st.Seq, st.NextShard = u(16), Shard(u(24))
	if st.NextShard == 0 || st.NextShard > maxShard+1 {
		return nil, badCheckpoint("next shard number %d is outside the range 1 to %d", st.NextShard, int64(maxShard)+1)
	}
	if err := readCheckpointBlocks(r, size, st.readItems); err != nil {
		return nil, err
	}
	if uint64(st.Shards.Count) != u(32) || uint64(st.KV.Map.Len()) != u(40) {
		return nil, badCheckpoint("found %d shards and %d keys, but the header says %d and %d", st.Shards.Count, st.KV.Map.Len(), u(32), u(40))
	}
	if got := st.Hash(); got != u(48) {
		return nil, badCheckpoint("the state has hash %016x, the header says %016x", got, u(48))
	}
	return st, nil
}

// readCheckpointHeader returns the verified header.
func readCheckpointHeader(r io.ReaderAt, size int64) ([]byte, error) {
	h := make([]byte, checkpointHeaderSize)
	if size < checkpointHeaderSize {
		return nil, badCheckpoint("truncated header: only %d bytes", size)
	}
	if err := segment.ReadFull(r, h, 0); err != nil {
		return nil, err
	}
	if string(h[:8]) != checkpointMagic {
		return nil, badCheckpoint("magic is %q", h[:8])
	}
	if got, want := segment.Checksum(h[:60]), binary.LittleEndian.Uint32(h[60:]); got != want {
		return nil, badCheckpoint("header CRC is %08x, stored %08x", got, want)
	}
	if v := binary.LittleEndian.Uint32(h[8:]); v < checkpointVersion || v > checkpointVersionPacks {
		return nil, fmt.Errorf("%w: checkpoint has version %d, this program knows %d; use a newer polylog", segment.ErrVersion, v, checkpointVersionPacks)
	}
	return h, nil
}

// readCheckpointBlocks verifies each block and gives its items to visit.
func readCheckpointBlocks(r io.ReaderAt, size int64, visit func(items []byte) error) error {
	for pos := int64(checkpointHeaderSize); pos < size; {
		var bh [8]byte
		if size-pos < 8 {
			return badCheckpoint("truncated block header: only %d bytes at position %d", size-pos, pos)
		}
		if err := segment.ReadFull(r, bh[:], pos); err != nil {
			return err
		}
		n := int64(binary.LittleEndian.Uint32(bh[:]))
		if n > maxCheckpointBlock || n > size-pos-8 {
			return badCheckpoint("block at position %d has length %d, which is too large for a file of %d bytes", pos, n, size)
		}
		items := make([]byte, n)
		if err := segment.ReadFull(r, items, pos+8); err != nil {
			return err
		}
		if got, want := segment.Checksum(items), binary.LittleEndian.Uint32(bh[4:]); got != want {
			return badCheckpoint("block at position %d has CRC %08x, stored %08x", pos, got, want)
		}
		if err := visit(items); err != nil {
			return badCheckpoint("block at position %d: %v", pos, err)
		}
		pos += 8 + n
	}
	return nil
}

func (st *state) readItems(items []byte) error {
	d := decoder{b: items}
	for len(d.b) > 0 {
		switch kind := d.byte(); kind {
		case itemShard:
			id := d.shard()
			sh := machine.ShardState{First: d.offset()}
			sh.Next = sh.First + d.offset()
			sh.Digest = d.uint64()
			bm := d.bytes(maxCheckpointBlock)
			switch {
			case d.bad:
			case id == 0 || id >= st.NextShard || st.Shards.Get(id) != nil:
				return fmt.Errorf("shard %d appears twice, or was never created", id)
			case sh.Next < sh.First: // overflow
				return fmt.Errorf("shard %d has invalid bounds %d to %d", id, sh.First, sh.Next)
			default:
				var err error
				if sh.Deleted, err = readOffsetSet(bm, sh.First, sh.Next); err != nil {
					return fmt.Errorf("shard %d: %w", id, err)
				}
				st.Shards.Add(id, sh)
			}
		case itemKey:
			key := d.string(MaxKey)
			if value := d.bytes(MaxValue); !d.bad {
				st.Put(key, append([]byte{}, value...))
			}
		default:
			return fmt.Errorf("item kind %d is unknown to this version", kind)
		}
	}
	if d.bad {
		return errors.New("an item is truncated or has an out-of-range field")
	}
	return nil
}

// readOffsetSet reads a bitmap of deleted offsets, all of which lie between first and next.
func readOffsetSet(b []byte, first, next int64) (*machine.OffsetSet, error) {
	if len(b) == 0 {
		return nil, nil
	}
	set, isEmpty, isOutside := machine.NewOffsetSet(), true, false
	runs := make([]Range, 0, 256) // bulk inserts save most tree traversals
	err := bitmap.Decode(b, func(low, high uint64) {
		isEmpty = false
		switch n := len(runs); {
		case low <= uint64(first) || high >= uint64(next):
			isOutside = true
		case n > 0 && runs[n-1].To == int64(low):
			runs[n-1].To = int64(high) + 1
		default:
			if n == cap(runs) {
				set.Add(runs...)
				runs = runs[:0]
			}
			runs = append(runs, Range{From: int64(low), To: int64(high) + 1})
		}
	})
	if err != nil {
		return nil, fmt.Errorf("the deleted offsets cannot be read: bitmap of %d bytes: %w", len(b), err)
	}
	if isEmpty || isOutside {
		return nil, fmt.Errorf("the deleted offsets are not between %d and %d", first, next)
	}
	set.Add(runs...)
	return set, nil
}
