package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
)

// The first byte of an encoded proposal is the lowest version that can express it. An unknown one
// is refused, so that a node never half-understands another.
const (
	plainProposal   = 1
	sharingProposal = 2
	// ProposalVersion is the highest version that this program reads. Version 3 adds stubs.
	ProposalVersion = 3
)

// VersionOf returns the version of an encoded proposal, or 0 if the proposal is empty.
func VersionOf(proposal []byte) int {
	if len(proposal) == 0 {
		return 0
	}
	return int(proposal[0])
}

// errBadProposal means that a batch in a proposal is damaged.
var errBadProposal = errors.New("bad proposal")

// encodeProposal encodes a transaction with its conditions, as it travels to a Sequencer:
//
//	u8 version, u64 writer, u64 number, conditions (count, each: u8 kind, key, value, shard, offset),
//	operations (count, each: u8 kind, shard, offset, key, value, ranges, batch)
//
// with the absent fields of a kind left out.
func encodeProposal(dst []byte, id ProposalID, t *Txn) []byte {
	version := byte(plainProposal)
	if t.hasStubs() {
		version = ProposalVersion
	} else if t.shares() {
		version = sharingProposal
	}
	dst = append(dst, version)
	dst = binary.LittleEndian.AppendUint64(dst, id.Writer)
	dst = binary.LittleEndian.AppendUint64(dst, id.Number)
	dst = binary.AppendUvarint(dst, uint64(len(t.If)))
	for i := range t.If {
		c := &t.If[i]
		dst = append(dst, byte(c.kind))
		switch c.kind {
		case condKeyIs:
			dst = appendString(dst, c.key)
			dst = binary.AppendUvarint(dst, uint64(len(c.value)))
			dst = append(dst, c.value...)
		case condKeyAbsent:
			dst = appendString(dst, c.key)
		case condLive, condNext:
			dst = binary.AppendUvarint(dst, uint64(c.shard))
			dst = binary.AppendVarint(dst, c.offset)
		}
	}
	dst = binary.AppendUvarint(dst, uint64(len(t.Do)))
	for i := range t.Do {
		o := &t.Do[i]
		if t.sharesAt(i) {
			dst = binary.AppendUvarint(append(dst, byte(opShare)), uint64(o.shard))
			continue
		}
		dst = append(dst, byte(o.kind))
		switch o.kind {
		case opAppend:
			dst = binary.AppendUvarint(dst, uint64(o.shard))
			dst = binary.AppendUvarint(dst, uint64(o.batch.Len()))
			if t.mayStage {
				dst = appendStored(dst, o.batch, 0, true)
			} else {
				dst = append(dst, o.batch.Bytes()...)
			}
		case opDelete:
			dst = binary.AppendUvarint(dst, uint64(o.shard))
			dst = appendRanges(dst, o.ranges)
		case opTrimBefore:
			dst = binary.AppendUvarint(dst, uint64(o.shard))
			dst = binary.AppendUvarint(dst, uint64(o.offset))
		case opPut:
			dst = appendString(dst, o.key)
			dst = binary.AppendUvarint(dst, uint64(len(o.value)))
			dst = append(dst, o.value...)
		case opRemove, opCreateShard:
			dst = appendString(dst, o.key)
		case opDropShard:
			dst = binary.AppendUvarint(dst, uint64(o.shard))
		}
	}
	return dst
}

// decodeStaged reads a proposal. The transaction points into b.
// at is where the proposal is staged, if it is.
func decodeStaged(b []byte, at Place) (id ProposalID, t Txn, err error) {
	d := decoder{b: b}
	t.staged = at.Segment
	version := d.byte()
	switch version {
	case plainProposal, sharingProposal, ProposalVersion:
	case 0: // no version, or no byte at all: no node will ever read it
		return id, t, &InvalidError{"the proposal is empty or has no version"}
	default:
		return id, t, fmt.Errorf("proposal has version %d, this program knows %d; update this node", version, ProposalVersion)
	}
	parse := record.Parse // an older node refuses a stub in these versions, so every node must
	if version == ProposalVersion {
		parse = record.ParseLogged
	}
	id = ProposalID{Writer: d.uint64(), Number: d.uint64()}
	n := d.uvarint()
	if n > MaxConditions {
		return id, t, &LimitError{"conditions of a transaction", int(min(n, 1<<31)), MaxConditions}
	}
	for ; n > 0 && !d.bad; n-- {
		c := Condition{kind: conditionKind(d.byte())}
		switch c.kind {
		case condKeyIs:
			c.key, c.value = d.string(MaxKey), d.bytes(MaxValue)
		case condKeyAbsent:
			c.key = d.string(MaxKey)
		case condLive, condNext:
			c.shard, c.offset = Shard(d.uvarint()), d.varint()
		}
		t.If = append(t.If, c)
	}
	n = d.uvarint()
	if n > MaxOps {
		return id, t, &LimitError{"operations of a transaction", int(min(n, 1<<31)), MaxOps}
	}
	for ; n > 0 && !d.bad; n-- {
		o := Op{kind: opKind(d.byte())}
		switch o.kind {
		case opAppend:
			o.shard = Shard(d.uvarint())
			p := d.bytes(record.MaxBatchSize)
			if d.bad {
				break
			}
			if t.staged != 0 {
				o.offset = int64(at.Pos) + int64(len(b)-len(d.b)-len(p))
			}
			var rest []byte
			if o.batch, rest, err = parse(p); err != nil {
				return id, t, fmt.Errorf("%w: batch for shard %d: %w", errBadProposal, o.shard, err)
			}
			if len(rest) != 0 {
				return id, t, &InvalidError{fmt.Sprintf("%d trailing bytes after the batch for shard %d", len(rest), o.shard)}
			}
		case opShare:
			last := len(t.Do) - 1
			if version == plainProposal || last < 0 || t.Do[last].kind != opAppend {
				return id, t, &InvalidError{"a shared batch needs a proposal of version 2, and an append before it"}
			}
			o = ShareBatch(Shard(d.uvarint()), t.Do[last].batch)
		case opDelete:
			o.shard, o.ranges = Shard(d.uvarint()), d.ranges()
		case opTrimBefore:
			o.shard, o.offset = Shard(d.uvarint()), d.offset()
		case opPut:
			o.key, o.value = d.string(MaxKey), d.bytes(MaxValue)
		case opRemove, opCreateShard:
			o.key = d.string(MaxKey)
		case opDropShard:
			o.shard = Shard(d.uvarint())
		}
		t.Do = append(t.Do, o)
	}
	if d.bad || len(d.b) != 0 {
		return id, t, &InvalidError{"the proposal is truncated, or has trailing bytes"}
	}
	return id, t, nil
}
