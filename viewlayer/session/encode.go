package session

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// A stored value is a format number followed by fields. Numbers are uvarints, and strings and lists
// have a length prefix. Readers ignore fields that a later version appends.
const format = 1

var errUnreadable = errors.New("stored session state is damaged, or a later version wrote it")

// codec writes or reads the fields of a value, so that one function describes both directions.
type codec struct {
	b            []byte
	reading, bad bool
}

// storable is a value that lists its fields to a codec.
type storable interface{ fields(*codec) }

func encode(v storable) []byte {
	c := codec{b: append(make([]byte, 0, 64), format)}
	v.fields(&c)
	return c.b
}

func decode(raw []byte, v storable) error {
	if len(raw) == 0 || raw[0] != format {
		return errUnreadable
	}
	c := codec{b: raw[1:], reading: true}
	v.fields(&c)
	if c.bad {
		return errUnreadable
	}
	return nil
}

func number[N ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int64](c *codec, n *N) {
	if !c.reading {
		c.b = binary.AppendUvarint(c.b, uint64(*n))
		return
	}
	u, size := binary.Uvarint(c.b)
	if size <= 0 {
		c.b, c.bad = nil, true
		return
	}
	*n, c.b = N(u), c.b[size:]
}

// length writes or reads the length of a text or list. Each element takes at least a byte.
func (c *codec) length(n int) int {
	u := uint64(n)
	number(c, &u)
	if c.reading && u > uint64(len(c.b)) {
		c.b, c.bad = nil, true
		return 0
	}
	return int(u)
}

func text(c *codec, s *string) {
	if n := c.length(len(*s)); c.reading {
		*s, c.b = string(c.b[:n]), c.b[n:]
	} else {
		c.b = append(c.b, *s...)
	}
}

func flag(c *codec, on *bool) {
	var n uint8
	if *on {
		n = 1
	}
	number(c, &n)
	if c.reading {
		*on = n != 0
	}
}

func list[E any](c *codec, l *[]E, element func(*codec, *E)) {
	if n := c.length(len(*l)); c.reading && n > 0 {
		*l = make([]E, n)
	}
	for i := range *l {
		element(c, &(*l)[i])
	}
}

func (l *location) fields(c *codec) {
	number(c, &l.shard)
	number(c, &l.offset)
}

// positions maps shards to offsets. A missing shard has offset 0, so a topic that is created later
// is read from its beginning.
type positions map[logstore.Shard]int64

func (p *positions) set(sh logstore.Shard, offset int64) {
	if *p == nil {
		*p = positions{}
	}
	(*p)[sh] = offset
}

func (p *positions) fields(c *codec) {
	var ls []location
	if !c.reading { // decoding adds to the existing positions, which may be numerous
		for _, sh := range slices.Sorted(maps.Keys(*p)) {
			ls = append(ls, location{sh, (*p)[sh]})
		}
	}
	list(c, &ls, func(c *codec, l *location) {
		l.fields(c)
		if c.reading {
			p.set(l.shard, l.offset)
		}
	})
}

type packetIDs []uint16

func (p *packetIDs) fields(c *codec) { list(c, (*[]uint16)(p), number) }
