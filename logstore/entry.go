package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// Each transaction is stored as one entry. The metadata lists the operations, and the appended
// batches follow in the same order. Conditions are not stored, because only successful transactions
// are logged. Integers are uvarints unless noted.
//
//	metadata:   operations, one after another until the end
//	operation:  u8 kind, then
//	  append       shard, base offset, length of the batch, u32 CRC of the batch
//	  delete       shard, number of ranges, per range: from minus the previous to, to minus from
//	  trim before  shard, offset
//	  put          length and bytes of the key, length and bytes of the value
//	  remove       length and bytes of the key
//	  create shard number, length and bytes of the key
//	  drop shard   shard
//	  share        shard, base offset; the batch is that of the operation before
//	  point        as append, then the position in the file of the batch, which was staged
const (
	entryOverhead = segment.EntryHeaderSize
	opOverhead    = 1 + 10 + 10 + 5 + 4 // maximum size of an operation's fixed fields
)

// encodeMeta appends a transaction's metadata to dst, including the offsets and shard numbers
// assigned in out.
func encodeMeta(dst []byte, t *Txn, out *machine.Outcome) []byte {
	appends, creates := 0, 0
	for i := range t.Do {
		o := t.change(i)
		dst = append(dst, byte(o.Kind))
		switch o.Kind {
		case machine.OpAppend:
			switch base := out.Bases[appends]; {
			case t.sharesAt(i):
				dst = encodeShared(dst[:len(dst)-1], o.Shard, base)
			case t.pointsAt(i):
				dst = encodePoint(dst[:len(dst)-1], o.Shard, base, o.Batch, t.stagedPos(i))
			default:
				dst = encodeAppended(dst[:len(dst)-1], o.Shard, base, o.Batch.Len(), o.Batch.CRC())
			}
			appends++
		case machine.OpDelete:
			dst = binary.AppendUvarint(dst, uint64(o.Shard))
			dst = appendRanges(dst, o.Ranges)
		case machine.OpTrimBefore:
			dst = binary.AppendUvarint(dst, uint64(o.Shard))
			dst = binary.AppendUvarint(dst, uint64(o.Offset))
		case machine.OpPut:
			dst = appendString(dst, o.Key)
			dst = binary.AppendUvarint(dst, uint64(len(o.Value)))
			dst = append(dst, o.Value...)
		case machine.OpRemove:
			dst = appendString(dst, o.Key)
		case machine.OpCreateShard:
			dst = binary.AppendUvarint(dst, uint64(out.Shards[creates]))
			dst = appendString(dst, o.Key)
			creates++
		case machine.OpDropShard:
			dst = binary.AppendUvarint(dst, uint64(o.Shard))
		}
	}
	return dst
}

func encodeAppended(dst []byte, sh Shard, base int64, size int, crc uint32) []byte {
	return encodeBatchFields(append(dst, byte(machine.OpAppend)), sh, base, size, crc)
}

// encodePoint encodes an append operation whose batch was staged at pos in the file.
func encodePoint(dst []byte, sh Shard, base int64, b record.Batch, pos uint32) []byte {
	dst = encodeBatchFields(append(dst, byte(machine.OpPoint)), sh, base, b.Len(), b.CRC())
	return binary.AppendUvarint(dst, uint64(pos))
}

func encodeBatchFields(dst []byte, sh Shard, base int64, size int, crc uint32) []byte {
	dst = binary.AppendUvarint(dst, uint64(sh))
	dst = binary.AppendUvarint(dst, uint64(base))
	dst = binary.AppendUvarint(dst, uint64(size))
	return binary.LittleEndian.AppendUint32(dst, crc)
}

// encodeShared encodes an append operation that shares the batch of the operation before it.
func encodeShared(dst []byte, sh Shard, base int64) []byte {
	dst = append(dst, byte(machine.OpShare))
	dst = binary.AppendUvarint(dst, uint64(sh))
	return binary.AppendUvarint(dst, uint64(base))
}

// locOf returns the index entry for a batch stored at file position pos with the given base offset.
func locOf(sh Shard, base int64, b record.Batch, pos uint32) segment.Loc {
	l := segment.Loc{
		Shard: uint64(sh), Base: base, MaxTime: b.MaxTimestamp(), Pos: pos, Size: uint32(b.Len()), Span: uint32(b.LastOffsetDelta()) + 1,
	}
	if b.IsRemoteRef() {
		l.Packed = b.Ref().Size
	}
	return l
}

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendRanges(dst []byte, ranges []Range) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ranges)))
	prev := int64(0)
	for _, r := range ranges {
		dst = binary.AppendVarint(dst, r.From-prev)
		dst = binary.AppendUvarint(dst, uint64(r.To-r.From))
		prev = r.To
	}
	return dst
}

// appliedOp is an operation read back from the log, with the offset or shard number that it was
// assigned.
type appliedOp struct {
	machine.Change
	base int64  // base offset of an appended batch
	pos  uint32 // file position of an appended batch
}

// decodeEntry reads a transaction back from the log. The operations point into the entry. Batches
// are checked against their CRCs, and base offset and length against what the metadata says.
func decodeEntry(e *segment.Entry, ops []appliedOp) ([]appliedOp, error) {
	if e.Kind == segment.KindStaged {
		if len(e.Meta) > 0 {
			return ops, fmt.Errorf("the staged bytes after entry %d have metadata", e.Seq)
		}
		return ops, nil
	}
	d := decoder{b: e.Meta}
	body, pos, stagedBytes := e.Body, e.BodyPos(), 0
	for n := 0; len(d.b) > 0 && !d.bad; n++ {
		o := appliedOp{Change: machine.Change{Kind: machine.OpKind(d.byte())}}
		if n == MaxOps {
			return ops, fmt.Errorf("entry %d has more than %d operations", e.Seq, MaxOps)
		}
		if e.Kind == segment.KindKept && o.Kind != machine.OpAppend && o.Kind != machine.OpShare {
			return ops, fmt.Errorf("rewritten entry %d has an unexpected operation of kind %d", e.Seq, o.Kind)
		}
		switch o.Kind {
		case machine.OpPoint:
			if err := o.readStaged(&d, e, MaxTxn-stagedBytes); err != nil {
				return ops, err
			}
			stagedBytes += o.Batch.Len()
		case machine.OpAppend:
			o.Shard = d.shard()
			o.base = d.offset()
			size, crc := d.uvarint(), d.uint32()
			if d.bad {
				break
			}
			if size > uint64(len(body)) {
				return ops, fmt.Errorf("a batch of shard %d claims %d bytes, but only %d remain in the entry", o.Shard, size, len(body))
			}
			shared := len(d.b) > 0 && machine.OpKind(d.b[0]) == machine.OpShare
			b, rest, err := record.ParseLogged(body[:size])
			switch {
			case err != nil:
				return ops, fmt.Errorf("batch at offset %d of shard %d: %w", o.base, o.Shard, err)
			case len(rest) != 0 || b.BaseOffset() != o.base || b.CRC() != crc || b.LeaderEpoch() != storedEpoch(shared):
				return ops, fmt.Errorf("batch at offset %d of shard %d: its header says offset %d, CRC %08x, leader epoch %d and %d bytes; the entry says CRC %08x and %d bytes",
					o.base, o.Shard, b.BaseOffset(), b.CRC(), b.LeaderEpoch(), b.Len(), crc, size)
			}
			o.Batch, o.pos = b, pos
			body, pos = body[size:], pos+uint32(size)
		case machine.OpShare:
			if n == 0 || ops[len(ops)-1].Kind != machine.OpAppend {
				return ops, fmt.Errorf("operation %d of entry %d shares a batch, but does not follow an append", n, e.Seq)
			}
			o = ops[len(ops)-1]
			o.Shared, o.Shard, o.base = true, d.shard(), d.offset()
			if o.base >= math.MaxInt64-int64(o.Batch.LastOffsetDelta()) {
				d.fail()
			}
		case machine.OpDelete:
			o.Shard = d.shard()
			o.Ranges = d.ranges()
		case machine.OpTrimBefore:
			o.Shard = d.shard()
			o.Offset = d.offset()
		case machine.OpPut:
			o.Key = d.string(MaxKey)
			o.Value = d.bytes(MaxValue)
		case machine.OpRemove:
			o.Key = d.string(MaxKey)
		case machine.OpCreateShard:
			o.Shard = d.shard()
			o.Key = d.string(MaxKey)
		case machine.OpDropShard:
			o.Shard = d.shard()
		default:
			return ops, fmt.Errorf("operation kind %d is unknown to this version", o.Kind)
		}
		ops = append(ops, o)
	}
	if d.bad {
		return ops, fmt.Errorf("the metadata of entry %d is truncated or has an invalid length", e.Seq)
	}
	if len(body) != 0 {
		return ops, fmt.Errorf("entry %d has %d trailing bytes after its last batch", e.Seq, len(body))
	}
	return ops, nil
}

// stagedReadError is an I/O error from reading a staged batch. It does not mean that the entry is
// corrupt.
type stagedReadError struct{ error }

func (e stagedReadError) Unwrap() error { return e.error }

func isStagedReadError(err error) bool {
	_, is := errors.AsType[stagedReadError](err)
	return is
}

// readStaged decodes an OpPoint operation, and reads and verifies its batch, which may have up to
// limit bytes.
func (o *appliedOp) readStaged(d *decoder, e *segment.Entry, limit int) error {
	o.Kind, o.Shard, o.base = machine.OpAppend, d.shard(), d.offset()
	size, crc, pos := d.uvarint(), d.uint32(), d.uvarint()
	if d.bad || e.File == nil || size > uint64(limit) || pos < segment.HeaderSize || pos > uint64(e.Pos) || pos+size > uint64(e.Pos) {
		return fmt.Errorf("entry %d has an invalid reference to a staged batch", e.Seq)
	}
	raw := make([]byte, size)
	if err := segment.ReadFull(e.File, raw, int64(pos)); err != nil {
		return stagedReadError{err}
	}
	b, rest, err := record.ParseLogged(raw)
	if err == nil && (len(rest) != 0 || b.CRC() != crc || b.LeaderEpoch() != sharedEpoch || o.base >= math.MaxInt64-int64(b.LastOffsetDelta())) {
		err = fmt.Errorf("the batch does not match its entry, which expects %d bytes with CRC %08x", size, crc)
	}
	if err != nil {
		return fmt.Errorf("batch at offset %d of shard %d, staged at position %d: %w", o.base, o.Shard, pos, err)
	}
	record.SetBase(raw, o.base, sharedEpoch)
	o.Batch, o.pos = b, uint32(pos)
	return nil
}

// decoder reads the primitive fields of metadata, proposals and checkpoints. After the first bad
// field everything is zero and bad is set.
type decoder struct {
	b   []byte
	bad bool
}

func (d *decoder) fail() { d.bad, d.b = true, nil }

func (d *decoder) byte() byte {
	if len(d.b) == 0 {
		d.fail()
		return 0
	}
	c := d.b[0]
	d.b = d.b[1:]
	return c
}

func (d *decoder) uint32() uint32 {
	if len(d.b) < 4 {
		d.fail()
		return 0
	}
	v := binary.LittleEndian.Uint32(d.b)
	d.b = d.b[4:]
	return v
}

func (d *decoder) uint64() uint64 {
	if len(d.b) < 8 {
		d.fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(d.b)
	d.b = d.b[8:]
	return v
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

// offset reads an offset, which is never negative.
func (d *decoder) offset() int64 {
	v := d.uvarint()
	if v > math.MaxInt64 {
		d.fail()
		return 0
	}
	return int64(v)
}

// maxShard is the highest shard number that the decoder accepts. A limit is needed because the
// shard table grows to the highest number. Numbers are sequential, so no real log reaches it.
const maxShard = 1 << 40

func (d *decoder) shard() Shard {
	v := d.uvarint()
	if v > maxShard {
		d.fail()
		return 0
	}
	return Shard(v)
}

// bytes reads a length-prefixed byte string without copying it. It fails above limit.
func (d *decoder) bytes(limit uint64) []byte {
	n := d.uvarint()
	if n > limit || n > uint64(len(d.b)) {
		d.fail()
		return nil
	}
	p := d.b[:n:n]
	d.b = d.b[n:]
	return p
}

func (d *decoder) string(limit uint64) string { return string(d.bytes(limit)) }

func (d *decoder) ranges() []Range {
	n := d.uvarint()
	if n > MaxRanges || n > uint64(len(d.b))/2 { // a range takes at least two bytes
		d.fail()
		return nil
	}
	rs := make([]Range, n)
	prev := int64(0)
	for i := range rs {
		from := prev + d.varint()
		to := from + int64(d.uvarint())
		if from < 0 || to <= from {
			d.fail()
			return nil
		}
		rs[i], prev = Range{From: from, To: to}, to
	}
	return rs
}
