package amqptype

import (
	"encoding/binary"
	"math"
)

// Each function here appends the shortest encoding of a value. Strings and symbols must be UTF-8.

// AppendNull appends null.
func AppendNull(dst []byte) []byte { return append(dst, codeNull) }

// AppendBool appends a boolean.
func AppendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, codeTrue)
	}
	return append(dst, codeFalse)
}

// AppendUbyte appends a ubyte.
func AppendUbyte(dst []byte, n uint8) []byte { return append(dst, codeUbyte, n) }

// AppendUshort appends a ushort.
func AppendUshort(dst []byte, n uint16) []byte {
	return binary.BigEndian.AppendUint16(append(dst, codeUshort), n)
}

// AppendUint appends a uint.
func AppendUint(dst []byte, n uint32) []byte {
	switch {
	case n == 0:
		return append(dst, codeUint0)
	case n <= math.MaxUint8:
		return append(dst, codeUint8, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeUint), n)
}

// AppendUlong appends a ulong.
func AppendUlong(dst []byte, n uint64) []byte {
	switch {
	case n == 0:
		return append(dst, codeUlong0)
	case n <= math.MaxUint8:
		return append(dst, codeUlong8, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, codeUlong), n)
}

// AppendByte appends a byte, which is signed.
func AppendByte(dst []byte, n int8) []byte { return append(dst, codeByte, byte(n)) }

// AppendShort appends a short.
func AppendShort(dst []byte, n int16) []byte {
	return binary.BigEndian.AppendUint16(append(dst, codeShort), uint16(n))
}

// AppendInt appends an int.
func AppendInt(dst []byte, n int32) []byte {
	if n == int32(int8(n)) {
		return append(dst, codeInt8, byte(n))
	}
	return binary.BigEndian.AppendUint32(append(dst, codeInt), uint32(n))
}

// AppendLong appends a long.
func AppendLong(dst []byte, n int64) []byte {
	if n == int64(int8(n)) {
		return append(dst, codeLong8, byte(n))
	}
	return binary.BigEndian.AppendUint64(append(dst, codeLong), uint64(n))
}

// AppendFloat appends a float.
func AppendFloat(dst []byte, f float32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, codeFloat), math.Float32bits(f))
}

// AppendDouble appends a double.
func AppendDouble(dst []byte, f float64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, codeDouble), math.Float64bits(f))
}

// AppendTimestamp appends a time in milliseconds since 1970.
func AppendTimestamp(dst []byte, ms int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, codeTimestamp), uint64(ms))
}

// AppendUUID appends a uuid.
func AppendUUID(dst []byte, id [16]byte) []byte { return append(append(dst, codeUUID), id[:]...) }

// AppendBinary appends a binary.
func AppendBinary(dst, b []byte) []byte { return append(AppendBinaryHead(dst, len(b)), b...) }

// AppendBinaryHead appends what precedes the bytes of a binary of this size.
func AppendBinaryHead(dst []byte, size int) []byte { return appendHead(dst, codeBinary, size) }

// AppendHead appends what precedes the bytes of a binary or a string. With isWide, the size takes
// four bytes even if one would do.
func AppendHead(dst []byte, kind Kind, size int, isWide bool) []byte {
	code := byte(codeBinary)
	if kind == String {
		code = codeString
	}
	if isWide {
		return binary.BigEndian.AppendUint32(append(dst, code+wide), uint32(size))
	}
	return appendHead(dst, code, size)
}

// AppendString appends a string.
func AppendString[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(appendHead(dst, codeString, len(text)), text...)
}

// AppendSymbol appends a symbol.
func AppendSymbol[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(appendHead(dst, codeSymbol, len(text)), text...)
}

func appendHead(dst []byte, code byte, size int) []byte {
	if size <= math.MaxUint8 {
		return append(dst, code, byte(size))
	}
	return binary.BigEndian.AppendUint32(append(dst, code+wide), uint32(size))
}

// AppendSymbols appends an array of symbols.
func AppendSymbols(dst []byte, texts []string) []byte { return appendTexts(dst, codeSymbol, texts) }

// AppendStrings appends an array of strings.
func AppendStrings(dst []byte, texts []string) []byte { return appendTexts(dst, codeString, texts) }

func appendTexts(dst []byte, code byte, texts []string) []byte {
	for _, text := range texts {
		if len(text) > math.MaxUint8 {
			code |= wide
		}
	}
	dst, mark := Begin(dst)
	dst = append(dst, code)
	for _, text := range texts {
		if code&wide != 0 {
			dst = binary.BigEndian.AppendUint32(dst, uint32(len(text)))
		} else {
			dst = append(dst, byte(len(text)))
		}
		dst = append(dst, text...)
	}
	return end(dst, mark, codeArray, len(texts))
}

// AppendDescriptor appends a numeric descriptor. The value that it describes must follow.
func AppendDescriptor(dst []byte, code uint64) []byte {
	return AppendUlong(append(dst, codeDescribed), code)
}

// The bytes before the elements of a compound value, in its two encodings.
const narrowHead, wideHead = 3, 9

// Begin starts a list or a map. The caller appends the elements, and then passes mark to EndList,
// EndFields, EndMap or EndMapArray.
func Begin(dst []byte) (out []byte, mark int) { return append(dst, 0, 0, 0), len(dst) }

// EndList ends a list.
func EndList(dst []byte, mark int) []byte {
	count, _, _ := countElements(dst, mark)
	return end(dst, mark, codeList, count)
}

// EndFields ends the list of a composite type, without the nulls at its end.
func EndFields(dst []byte, mark int) []byte {
	_, count, size := countElements(dst, mark)
	return end(dst[:size], mark, codeList, count)
}

// EndMap ends a map.
func EndMap(dst []byte, mark int) []byte {
	count, _, _ := countElements(dst, mark)
	return end(dst, mark, codeMap, count)
}

// EndMapArray ends an array. Its elements are maps without descriptors.
func EndMapArray(dst []byte, mark int) []byte {
	count, _, _ := countElements(dst, mark)
	size := len(dst)
	// The elements share one format code, so each is written again in the wide encoding.
	dst = append(dst, codeMap+wide)
	for it := (Iter{rest: dst[mark+narrowHead : size], left: count}); it.More(); {
		v := it.Next()
		entries := v.body[2*width(v.code):]
		dst = binary.BigEndian.AppendUint32(dst, uint32(4+len(entries)))
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(v.Len())), entries...)
	}
	return end(append(dst[:mark+narrowHead], dst[size:]...), mark, codeArray, count)
}

// countElements returns the number of elements since Begin, that number up to the last one that is
// not null, and where that one ends.
func countElements(dst []byte, mark int) (all, set, setEnd int) {
	setEnd = mark + narrowHead
	for rest := dst[setEnd:]; len(rest) > 0; {
		all++
		if rest[0] == codeNull {
			rest = rest[1:]
			continue
		}
		var v Value
		var err error
		if rest, err = v.take(rest); err != nil {
			panic("an incomplete element was appended: " + err.Error())
		}
		set, setEnd = all, len(dst)-len(rest)
	}
	return all, set, setEnd
}

func end(dst []byte, mark int, code byte, count int) []byte {
	size := len(dst) - mark - narrowHead
	switch {
	case code == codeList && count == 0:
		return append(dst[:mark], codeList0)
	case size < math.MaxUint8:
		dst[mark], dst[mark+1], dst[mark+2] = code, byte(size+1), byte(count)
		return dst
	}
	dst = append(dst, make([]byte, wideHead-narrowHead)...)
	copy(dst[mark+wideHead:], dst[mark+narrowHead:])
	dst[mark] = code + wide
	binary.BigEndian.PutUint32(dst[mark+1:], uint32(size+4))
	binary.BigEndian.PutUint32(dst[mark+5:], uint32(count))
	return dst
}
