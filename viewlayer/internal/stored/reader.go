// Package stored decodes stored values that consist of a version byte followed by varints and
// strings.
package stored

import (
	"encoding/binary"
	"fmt"
)

// CorruptValueError means that a key has a value that this program did not write.
type CorruptValueError struct{ Key, What string }

func (e *CorruptValueError) Error() string {
	return fmt.Sprintf("the value of key %q: %s", e.Key, e.What)
}

func AppendText[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Reader decodes a value. After the first error it returns zeros.
type Reader struct {
	Version byte

	key  string
	rest []byte
	err  error
}

// Read begins to read a value whose version may be from 1 to newest.
func Read(key string, value []byte, newest byte) *Reader {
	r := &Reader{key: key}
	switch {
	case len(value) == 0:
		r.Fail("it is empty")
	case value[0] < 1 || value[0] > newest:
		r.Fail(fmt.Sprintf("it has version %d, but this release reads versions up to %d; it was written by a newer release", value[0], newest))
	default:
		r.Version, r.rest = value[0], value[1:]
	}
	return r
}

// Fail ends the reading with a *CorruptValueError, unless it has failed already.
func (r *Reader) Fail(what string) {
	if r.err == nil {
		r.err = &CorruptValueError{r.key, what}
	}
	r.rest = nil
}

// OK reports whether nothing has failed so far.
func (r *Reader) OK() bool { return r.err == nil }

func (r *Reader) Uvarint() uint64 { return number(r, binary.Uvarint) }

func (r *Reader) Varint() int64 { return number(r, binary.Varint) }

func number[T int64 | uint64](r *Reader, decode func([]byte) (T, int)) T {
	v, n := decode(r.rest)
	if n <= 0 {
		r.Fail("it is truncated")
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// Text reads what AppendText wrote.
func (r *Reader) Text() string {
	n := r.Uvarint()
	if n > uint64(len(r.rest)) {
		r.Fail("it is truncated")
		return ""
	}
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return s
}

// Rest reads all remaining bytes. They share the value's memory.
func (r *Reader) Rest() (rest []byte) {
	rest, r.rest = r.rest, nil
	return rest
}

// End returns the first error. Bytes that were not read are an error too.
func (r *Reader) End() error {
	if len(r.rest) > 0 {
		r.Fail("it has extra bytes at its end")
	}
	return r.err
}
