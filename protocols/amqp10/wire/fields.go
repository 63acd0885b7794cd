package wire

import (
	"bytes"
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// symbolsMax limits a list of capabilities or mechanisms, because a Go string takes sixteen times
// the memory of an encoded empty symbol.
const symbolsMax = 256

// Optional is a number that may be absent.
type Optional struct {
	Value uint32
	Set   bool
}

// Some returns a number that is present.
func Some(n uint32) Optional { return Optional{n, true} }

// fields reads the fields of a composite value in their order, and keeps the first error.
type fields struct {
	it        amqptype.Iter
	code      uint64
	read      int
	mandatory bool // the next field is mandatory
	err       *Error
}

func fieldsOf(v amqptype.Value, code uint64) fields {
	f := fields{it: v.Elements(), code: code}
	if v.Kind() != amqptype.List {
		f.err = Errorf(DecodeError, "%s is a %v instead of a list", typeName(code), v.Kind())
	}
	return f
}

// expect fails unless the last field read is null or has the expected type.
func (f *fields) expect(v amqptype.Value, ok bool, want string) {
	if !ok && !v.IsNull() && f.err == nil {
		f.err = Errorf(DecodeError, "field %d of %s is a %v that is not a valid %s", f.read, typeName(f.code), v.Kind(), want)
	}
}

// adopt takes over the error of a nested value.
func (f *fields) adopt(nested *fields) {
	if f.err == nil {
		f.err = nested.err
	}
}

func (f *fields) required() *fields {
	f.mandatory = true
	return f
}

func (f *fields) next() amqptype.Value {
	v := f.it.Next()
	f.read++
	if f.mandatory && v.IsNull() && f.err == nil {
		f.err = Errorf(DecodeError, "field %d of %s is mandatory", f.read, typeName(f.code))
	}
	f.mandatory = false
	return v
}

func (f *fields) upTo(most uint64) (n uint64, set bool) {
	v := f.next()
	n, set = v.Uint()
	f.expect(v, set && n <= most, "number")
	return n, set
}

func (f *fields) number(most, absent uint64) uint64 {
	if n, set := f.upTo(most); set {
		return n
	}
	return absent
}

func (f *fields) uint(absent uint32) uint32 { return uint32(f.number(math.MaxUint32, uint64(absent))) }

func (f *fields) optional(most uint32) Optional {
	n, set := f.upTo(uint64(most))
	return Optional{uint32(n), set}
}

func (f *fields) bool() bool {
	v := f.next()
	b, ok := v.Bool()
	f.expect(v, ok, "boolean")
	return b
}

func (f *fields) textBytes() []byte {
	v := f.next()
	text, ok := v.Text()
	f.expect(v, ok, "text")
	return text
}

func (f *fields) text() string { return string(f.textBytes()) }

func (f *fields) binary() []byte {
	v := f.next()
	b, ok := v.Bytes()
	f.expect(v, ok, "binary")
	return b
}

func (f *fields) ownBinary() []byte { return bytes.Clone(f.binary()) }

func (f *fields) mapping() amqptype.Value {
	v := f.next()
	f.expect(v, v.Kind() == amqptype.Map, "map")
	if v.IsNull() {
		return amqptype.Value{}
	}
	return v
}

// symbols reads a field that holds one symbol or several.
func (f *fields) symbols() (symbols []string) {
	v := f.next()
	if text, ok := v.Text(); ok {
		return []string{string(text)}
	}
	ok := (v.Kind() == amqptype.Array || v.Kind() == amqptype.List) && v.Len() <= symbolsMax
	for it := v.Elements(); ok && it.More(); {
		var text []byte
		text, ok = it.Next().Text()
		symbols = append(symbols, string(text))
	}
	f.expect(v, ok, "set of symbols")
	return symbols
}

// composite returns the fields of the next field. Their code is 0 if it is null or unknown.
func (f *fields) composite() (v amqptype.Value, nested fields) {
	v = f.next()
	if code, ok := v.Code(descriptorCodes); ok {
		nested = fieldsOf(v, code)
	}
	return v, nested
}

func beginFields(dst []byte, code uint64) (out []byte, mark int) {
	return amqptype.Begin(amqptype.AppendDescriptor(dst, code))
}

func (o Optional) appendTo(dst []byte) []byte {
	if !o.Set {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendUint(dst, o.Value)
}

// appendFlag appends a boolean whose default is false.
func appendFlag(dst []byte, set bool) []byte {
	if !set {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendBool(dst, true)
}

func appendString(dst []byte, text string) []byte {
	if text == "" {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendString(dst, text)
}

func appendSymbol(dst []byte, text string) []byte {
	if text == "" {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendSymbol(dst, text)
}

func appendSymbols(dst []byte, symbols []string) []byte {
	if len(symbols) == 0 {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendSymbols(dst, symbols)
}

func appendBinary(dst, b []byte) []byte {
	if b == nil {
		return amqptype.AppendNull(dst)
	}
	return amqptype.AppendBinary(dst, b)
}
