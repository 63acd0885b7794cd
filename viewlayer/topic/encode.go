package topic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// valueVersion is the first byte of a topic's value. A reader that does not know the version
// returns an error.
const valueVersion = 1

// Bits of the flags byte.
const (
	flagRetain = 1 << iota
	flagInternal
	flagDurable
	flagAutoDelete
	flagHidden
	flagDedup

	overflowShift = 6
)

// encode returns the value of the topic's key:
//
//	version  u8      1
//	id       16
//	flags    u8      bit 0 no queue, 1 internal, 2 durable, 3 auto-delete, 4 hidden, 5 dedup, 6 and 7 overflow
//	created  varint  Unix milliseconds
//	shards   uvarint number of partitions
//	owner, arguments: uvarint length, bytes
//	config   uvarint number, then key and value of each setting and mark, by key: uvarint length, bytes
//	                 the first entry may hold the notes (notes.go)
//	window   varint  of deduplication in milliseconds, only with bit 5
//	priorities, if any: uvarint length, then a byte each: maximum, default, that of each partition
func (t *Topic) encode(partitions int) []byte {
	b := append([]byte{valueVersion}, t.ID[:]...)
	flags := byte(t.Unmoved().Overflow) << overflowShift
	for bit, on := range map[byte]bool{
		flagRetain: !t.IsQueue(), flagInternal: t.Internal, flagDurable: t.Durable, flagAutoDelete: t.AutoDelete, flagHidden: t.Hidden,
		flagDedup: t.DedupWindow > 0,
	} {
		if on {
			flags |= bit
		}
	}
	b = append(b, flags)
	b = binary.AppendVarint(b, t.Created)
	b = binary.AppendUvarint(b, uint64(partitions))
	b = appendText(b, t.Owner)
	b = appendText(b, string(t.Arguments))
	config := t.marks()
	maps.Copy(config, t.OwnConfig())
	if text := t.notes.encode(); text != "" {
		b = appendText(appendText(binary.AppendUvarint(b, uint64(len(config)+1)), markImplicit), text)
	} else {
		b = binary.AppendUvarint(b, uint64(len(config)))
	}
	for _, k := range slices.Sorted(maps.Keys(config)) {
		b = appendText(appendText(b, k), config[k])
	}
	if t.DedupWindow > 0 {
		b = binary.AppendVarint(b, t.DedupWindow)
	}
	return t.Priorities.appendTo(b)
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

var errShort = errors.New("the topic's value is truncated")

// decode reads what encode wrote into t, and returns the number of partitions.
func (t *Topic) decode(b []byte) (partitions int, err error) {
	if len(b) < 18 {
		return 0, errShort
	}
	if b[0] != valueVersion {
		return 0, fmt.Errorf("the topic's value has version %d, but this release reads version %d", b[0], valueVersion)
	}
	copy(t.ID[:], b[1:17])
	flags := b[17]
	t.Overflow = Overflow(flags >> overflowShift)
	if flags&flagRetain != 0 {
		t.AckPolicy = Retain
	}
	t.Internal, t.Durable, t.AutoDelete, t.Hidden = flags&flagInternal != 0, flags&flagDurable != 0, flags&flagAutoDelete != 0, flags&flagHidden != 0
	r := valueReader{b: b[18:]}
	t.Created = r.varint()
	n := r.uvarint()
	t.Owner = r.text()
	if a := r.text(); a != "" {
		t.Arguments = []byte(a)
	}
	var config map[string]string
	for range r.uvarint() {
		k, v := r.text(), r.text()
		if r.err != nil {
			break
		}
		if t.readMark(k, v) {
			continue
		}
		if config == nil {
			config = map[string]string{}
		}
		config[k] = v
	}
	t.configure(config)
	if r.err == nil && (n < 1 || n > PartitionsMax) {
		return 0, &PartitionsError{int(min(n, 1<<31))}
	}
	if flags&flagDedup != 0 {
		t.DedupWindow = r.varint()
	}
	t.Priorities = r.priorities(n)
	return int(n), r.err
}

// valueReader decodes a value. After the first error it returns zeros.
type valueReader struct {
	b   []byte
	err error
}

func (r *valueReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	return v * r.skip(n)
}

func (r *valueReader) varint() int64 {
	v, n := binary.Varint(r.b)
	return v * int64(r.skip(n))
}

// skip skips n bytes. It returns 1, or 0 if too few bytes remain.
func (r *valueReader) skip(n int) uint64 {
	if r.err != nil || n <= 0 || n > len(r.b) {
		r.b, r.err = nil, errShort
		return 0
	}
	r.b = r.b[n:]
	return 1
}

func (r *valueReader) text() string {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.b, r.err = nil, errShort
		return ""
	}
	s := string(r.b[:n])
	r.b = r.b[n:]
	return s
}
