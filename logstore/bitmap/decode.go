package bitmap

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

const (
	cookieNoRuns  = 12346
	cookieRuns    = 12347 // in the lower 16 bits
	offsetsFrom   = 4     // minimum containers for an offset header under cookieRuns
	arrayMax      = 4096  // larger containers are stored as bitmaps
	bitmapBytes   = 1 << 13
	containersMax = 1 << 16

	containerValues = 1 << 16
)

var (
	errBitmapShort = errors.New("truncated data")
	errBitmapOrder = errors.New("values are out of order")
	errBitmapCount = errors.New("inconsistent count")
)

// Check returns an error unless b is exactly one well-formed bitmap.
func Check(b []byte) error { return walk(b, func(container) {}) }

// Decode checks b, and calls f with the first and last number of each run in ascending order. A run
// may come in several adjacent pieces. Decode may call f before it finds an error.
func Decode(b []byte, f func(first, last uint64)) error {
	le := binary.LittleEndian
	return walk(b, func(c container) {
		switch {
		case c.isRuns:
			for b := c.body[2:]; len(b) > 0; b = b[4:] {
				first := c.base + uint64(le.Uint16(b))
				f(first, first+uint64(le.Uint16(b[2:])))
			}
		case c.count > arrayMax:
			words := make(Words, bitmapBytes/8)
			for i := range words {
				words[i] = le.Uint64(c.body[8*i:])
			}
			words.Runs(0, containerValues, func(from, to int64) bool {
				f(c.base+uint64(from), c.base+uint64(to-1))
				return true
			})
		default:
			for b := c.body; len(b) > 0; b = b[2:] {
				v := c.base + uint64(le.Uint16(b))
				f(v, v)
			}
		}
	})
}

// container is the checked encoding of count values that share their upper 48 bits with base.
type container struct {
	base   uint64
	count  int
	isRuns bool
	body   []byte
}

// walk checks and visits the containers of a 64-bit bitmap. The encoding is a count, followed by a
// 32-bit bitmap for each value of the upper 32 bits, in ascending order.
func walk(b []byte, visit func(container)) error {
	if len(b) < 8 {
		return errBitmapShort
	}
	count, b := binary.LittleEndian.Uint64(b), b[8:]
	prev := int64(-1)
	for ; count > 0; count-- {
		if len(b) < 4 {
			return errBitmapShort
		}
		key := int64(binary.LittleEndian.Uint32(b))
		if key <= prev {
			return errBitmapOrder
		}
		prev = key
		rest, err := walk32(b[4:], uint64(key)<<32, visit)
		if err != nil {
			return err
		}
		b = rest
	}
	if len(b) > 0 {
		return errBitmapCount
	}
	return nil
}

// walk32 walks the 32-bit bitmap at the start of b and returns the remaining bytes.
func walk32(b []byte, base uint64, visit func(container)) (rest []byte, err error) {
	if len(b) < 8 {
		return nil, errBitmapShort
	}
	var size int
	var runs []byte // one bit per container, set if it is run-length encoded
	switch cookie := binary.LittleEndian.Uint32(b); {
	case cookie == cookieNoRuns:
		n := binary.LittleEndian.Uint32(b[4:])
		if n > containersMax {
			return nil, errBitmapCount
		}
		size, b = int(n), b[8:]
	case cookie&0xffff == cookieRuns:
		size = int(cookie>>16) + 1
		n := (size + 7) / 8
		if len(b) < 4+n {
			return nil, errBitmapShort
		}
		runs, b = b[4:4+n], b[4+n:]
	default:
		return nil, fmt.Errorf("unknown cookie %08x", cookie)
	}
	if size == 0 {
		return nil, errBitmapCount
	}
	head := 4 * size
	if runs == nil || size >= offsetsFrom {
		head += 4 * size
	}
	if len(b) < head {
		return nil, errBitmapShort
	}
	keys, b := b, b[head:]
	prev := -1
	for i := range size {
		key, card := int(binary.LittleEndian.Uint16(keys[4*i:])), int(binary.LittleEndian.Uint16(keys[4*i+2:]))+1
		if key <= prev {
			return nil, errBitmapOrder
		}
		prev = key
		isRuns := runs != nil && runs[i/8]>>(i%8)&1 == 1
		n, err := checkContainer(b, card, isRuns)
		if err != nil {
			return nil, err
		}
		visit(container{base | uint64(key)<<16, card, isRuns, b[:n]})
		b = b[n:]
	}
	return b, nil
}

// checkContainer walks a container of card values at the start of b and returns its length.
func checkContainer(b []byte, card int, isRuns bool) (int, error) {
	switch {
	case isRuns:
		return checkRuns(b, card)
	case card > arrayMax:
		if len(b) < bitmapBytes {
			return 0, errBitmapShort
		}
		n := 0
		for i := 0; i < bitmapBytes; i += 8 {
			n += bits.OnesCount64(binary.LittleEndian.Uint64(b[i:]))
		}
		if n != card {
			return 0, errBitmapCount
		}
		return bitmapBytes, nil
	}
	if len(b) < 2*card {
		return 0, errBitmapShort
	}
	prev := -1
	for i := range card {
		v := int(binary.LittleEndian.Uint16(b[2*i:]))
		if v <= prev {
			return 0, errBitmapOrder
		}
		prev = v
	}
	return 2 * card, nil
}

func checkRuns(b []byte, card int) (int, error) {
	if len(b) < 2 {
		return 0, errBitmapShort
	}
	n := int(binary.LittleEndian.Uint16(b))
	if b = b[2:]; len(b) < 4*n {
		return 0, errBitmapShort
	}
	next, sum := 0, 0
	for i := range n {
		start, more := int(binary.LittleEndian.Uint16(b[4*i:])), int(binary.LittleEndian.Uint16(b[4*i+2:]))
		if start < next {
			return 0, errBitmapOrder
		}
		next = start + more + 1
		sum += more + 1
	}
	if sum != card || next > 1<<16 {
		return 0, errBitmapCount
	}
	return 2 + 4*n, nil
}
