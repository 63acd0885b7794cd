package message

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// TableOf converts an AMQP 1.0 map to a newly allocated field table. Null is the empty table.
func TableOf(entries amqptype.Value) (Table, error) {
	if entries.IsNull() {
		return Table{}, nil
	}
	if entries.Kind() != amqptype.Map || !hasFieldNames(entries) {
		return Table{}, fmt.Errorf("expected a map whose keys are strings of at most %d bytes", FieldNameMax)
	}
	t, _, err := ParseTable(appendFieldValue(nil, entries, 0)[1:])
	return t, err
}

const (
	// exactOf is the prefix of a header that holds an annotation's original encoding in base64. That
	// header accompanies a value that a field table would change, such as a uuid or a time in
	// milliseconds.
	exactOf = "x-amqp1:"
	// exactMax bounds such a value, so that a large one is not stored twice.
	exactMax = 1 << 10
	// annotationsAtOnce bounds the annotations of one outcome, which are compared with each header of
	// each dead letter.
	annotationsAtOnce = 64
)

// AnnotationsTable is TableOf for the annotations that a consumer adds. It keeps only those whose
// names begin with x-. If there are too many, it omits the last ones and adds a marker header.
func AnnotationsTable(annotations amqptype.Value) (Table, error) {
	table, count := beginSized(nil, TypeTable), 0
	for key, v := range annotations.Entries() {
		name, _ := key.Text()
		if !isAnnotation(name) || len(name) > FieldNameMax {
			continue
		}
		if count++; count > annotationsAtOnce {
			table = appendFixed(appendShort(table, []byte(headerOmittedAnnotations)), TypeBool, 1)
			break
		}
		table = appendFieldValue(appendShort(table, name), v, 1)
		if mayChangeInTable(v) && v.Size() <= exactMax && len(exactOf)+len(name) <= FieldNameMax {
			table = appendShort(table, append([]byte(exactOf), name...))
			table = endSized(ownEncoding.AppendEncode(beginSized(table, TypeText), v.AppendTo(nil)), len(table))
		}
	}
	t, _, err := ParseTable(endSized(table, 0)[1:])
	return t, err
}

// mayChangeInTable reports whether a value may come back from a field table as a different value.
func mayChangeInTable(v amqptype.Value) bool {
	switch v.Kind() {
	case amqptype.Null, amqptype.Bool, amqptype.Float, amqptype.Double, amqptype.String,
		amqptype.Ubyte, amqptype.Ushort, amqptype.Uint, amqptype.Byte, amqptype.Short, amqptype.Int, amqptype.Long:
		return !v.Descriptor().IsNull()
	}
	return true
}

func hasFieldNames(entries amqptype.Value) bool {
	for key := range entries.Entries() {
		if name, ok := key.Text(); !ok || len(name) > FieldNameMax {
			return false
		}
	}
	return true
}

// appendFieldValue appends a value of AMQP 1.0 as a field value at the given nesting depth. A value
// that a table cannot hold stays encoded, as a byte array.
func appendFieldValue(dst []byte, v amqptype.Value, depth int) []byte {
	n, fits := v.Int()
	content, _ := v.Bytes()
	switch kind := v.Kind(); kind {
	case amqptype.Null:
		return append(dst, byte(TypeVoid))
	case amqptype.Bool:
		if b, _ := v.Bool(); b {
			n = 1
		}
		return appendFixed(dst, TypeBool, uint64(n))
	case amqptype.Float:
		f, _ := v.Float()
		return appendFixed(dst, TypeFloat, uint64(math.Float32bits(float32(f))))
	case amqptype.Double:
		f, _ := v.Float()
		return appendFixed(dst, TypeDouble, math.Float64bits(f))
	case amqptype.Timestamp:
		if ms, _ := v.Timestamp(); ms >= 0 && ms/1000 <= lastFormable {
			return appendFixed(dst, TypeTimestamp, uint64(ms/1000))
		}
	case amqptype.String, amqptype.Symbol, amqptype.Binary:
		return endSized(append(beginSized(dst, TypeText), content...), len(dst))
	case amqptype.UUID:
		return endSized(appendUUID(beginSized(dst, TypeText), content), len(dst))
	case amqptype.Char:
		return endSized(utf8.AppendRune(beginSized(dst, TypeText), rune(binary.BigEndian.Uint32(content))), len(dst))
	case amqptype.List, amqptype.Array, amqptype.Map:
		if depth < TableDepthMax && hasFieldNames(v) {
			return appendFieldValues(dst, v, depth+1)
		}
	case amqptype.Decimal:
	default:
		if fits {
			return appendFixed(dst, integerLetters[kind], uint64(n))
		}
		u, _ := v.Uint()
		return endSized(strconv.AppendUint(beginSized(dst, TypeText), u, 10), len(dst))
	}
	return endSized(v.AppendTo(beginSized(dst, TypeBytes)), len(dst))
}

var integerLetters = [...]FieldType{
	amqptype.Ubyte: TypeUint8, amqptype.Ushort: TypeUint16, amqptype.Uint: TypeUint32, amqptype.Ulong: TypeInt64,
	amqptype.Byte: TypeInt8, amqptype.Short: TypeInt16, amqptype.Int: TypeInt32, amqptype.Long: TypeInt64,
}

func appendFieldValues(dst []byte, v amqptype.Value, depth int) []byte {
	mark, letter := len(dst), TypeArray
	if v.Kind() == amqptype.Map {
		letter = TypeTable
	}
	dst = beginSized(dst, letter)
	for it := v.Elements(); it.More(); {
		if letter == TypeTable {
			name, _ := it.Next().Text()
			dst = appendShort(dst, name)
		}
		// An array's descriptors appear once for all its elements, and must not be repeated.
		dst = appendFieldValue(dst, it.Next().Plain(), depth)
	}
	return endSized(dst, mark)
}

func appendFixed(dst []byte, letter FieldType, bits uint64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], bits)
	return append(append(dst, byte(letter)), b[9-fixedSize[letter]:]...)
}

func beginSized(dst []byte, letter FieldType) []byte { return append(dst, byte(letter), 0, 0, 0, 0) }

// endSized sets the length of the value whose letter is at mark.
func endSized(dst []byte, mark int) []byte {
	binary.BigEndian.PutUint32(dst[mark+1:], uint32(len(dst)-mark-5))
	return dst
}

const uuidPrefix = "urn:uuid:"

var uuidGroups = [...]int{4, 2, 2, 2, 6} // bytes

func appendUUID(dst, id []byte) []byte {
	for _, n := range uuidGroups {
		dst, id = append(hex.AppendEncode(dst, id[:n]), '-'), id[n:]
	}
	return dst[:len(dst)-1]
}

// parseUUID reads a uuid behind uuidPrefix.
func parseUUID(text []byte) (id [16]byte, ok bool) {
	if len(text) != len(uuidPrefix)+36 || string(text[:len(uuidPrefix)]) != uuidPrefix {
		return id, false
	}
	at, rest := len(uuidPrefix), id[:]
	for _, n := range uuidGroups {
		if _, err := hex.Decode(rest, text[at:at+2*n]); err != nil || len(rest) < len(id) && text[at-1] != '-' {
			return id, false
		}
		at, rest = at+2*n+1, rest[n:]
	}
	return id, true
}

// AppendMap appends the table as a map of AMQP 1.0, whose keys are strings.
func (t Table) AppendMap(dst []byte) []byte { return t.appendMap(dst, amqptype.AppendString) }

func (t Table) appendMap(dst []byte, appendKey func(dst, name []byte) []byte) []byte {
	dst, mark := amqptype.Begin(dst)
	for it := t.Fields(); it.Next(); {
		dst = it.field.Value.appendAMQP10(appendKey(dst, validText(it.field.Name)))
	}
	return amqptype.EndMap(dst, mark)
}

// validText returns a text with U+FFFD for each byte that is not UTF-8.
func validText(text []byte) []byte {
	if utf8.Valid(text) {
		return text
	}
	return appendValid(nil, text)
}

// appendAMQP10 appends the value in the type of AMQP 1.0 that corresponds to its own.
func (v Value) appendAMQP10(dst []byte) []byte {
	n, _ := v.Int()
	f, _ := v.Float()
	switch v.Type() {
	case TypeBool:
		return amqptype.AppendBool(dst, v.raw[1] != 0)
	case TypeInt8:
		return amqptype.AppendByte(dst, int8(n))
	case TypeUint8:
		return amqptype.AppendUbyte(dst, uint8(n))
	case TypeInt16, TypeInt16Spec:
		return amqptype.AppendShort(dst, int16(n))
	case TypeUint16:
		return amqptype.AppendUshort(dst, uint16(n))
	case TypeInt32:
		return amqptype.AppendInt(dst, int32(n))
	case TypeUint32:
		return amqptype.AppendUint(dst, uint32(n))
	case TypeInt64, TypeInt64Spec:
		return amqptype.AppendLong(dst, n)
	case TypeFloat:
		return amqptype.AppendFloat(dst, float32(f))
	case TypeDouble:
		return amqptype.AppendDouble(dst, f)
	case TypeDecimal:
		return v.appendAsString(dst)
	case TypeTimestamp:
		seconds, _ := v.Timestamp()
		if seconds > lastFormable { // the dates of Python and .NET end with the year 9999
			return amqptype.AppendUlong(dst, seconds)
		}
		return amqptype.AppendTimestamp(dst, int64(seconds)*1000)
	case TypeText, TypeBytes:
		if v.Type() == TypeText && utf8.Valid(v.raw[5:]) {
			return amqptype.AppendString(dst, v.raw[5:])
		}
		return amqptype.AppendBinary(dst, v.raw[5:])
	case TypeArray:
		dst, mark := amqptype.Begin(dst)
		for it := (Array{v.raw[1:]}).Values(); it.Next(); {
			dst = it.value.appendAMQP10(dst)
		}
		return amqptype.EndList(dst, mark)
	case TypeTable:
		return Table{v.raw[1:]}.appendMap(dst, amqptype.AppendSymbol)
	}
	return amqptype.AppendNull(dst)
}

// appendAsString appends the text that a Kafka client gets of a decimal, an array or a table.
func (v Value) appendAsString(dst []byte) []byte {
	mark := len(dst)
	dst, _ = appendText(amqptype.AppendHead(dst, amqptype.String, 0, true), v)
	return endSized(dst, mark) // a wide string has its size where a field value has it
}
