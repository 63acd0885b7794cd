package selector

import (
	"cmp"
	"math"
	"strings"
)

type kind uint8

const (
	kindUnknown kind = iota // SQL's null
	kindBool
	kindInt
	kindFloat
	kindText // also bytes
	// kindUntyped is a string from a protocol whose headers are all strings. It is converted to a
	// number or a boolean when it is compared with one and can be parsed as one.
	kindUntyped
	kindOther // for example a list, which is not null but cannot be compared
)

// value is the result of a node. The zero value is unknown.
type value struct {
	kind kind
	bits uint64 // for a number or a boolean
	text string
}

func intValue(n int64) value     { return value{kind: kindInt, bits: uint64(n)} }
func floatValue(f float64) value { return value{kind: kindFloat, bits: math.Float64bits(f)} }
func textValue(s string) value   { return value{kind: kindText, text: s} }

func boolValue(b bool) value {
	if b {
		return value{kind: kindBool, bits: 1}
	}
	return value{kind: kindBool}
}

func (v value) isNumber() bool { return v.kind == kindInt || v.kind == kindFloat }
func (v value) isText() bool   { return v.kind == kindText || v.kind == kindUntyped }

func (v value) float() float64 {
	if v.kind == kindInt {
		return float64(int64(v.bits))
	}
	return math.Float64frombits(v.bits)
}

// spelledMax limits the length of strings that are parsed as numbers, so that an operation takes
// constant time.
const spelledMax = 40

// as parses an untyped string as a boolean or a number, if that is the wanted kind. It returns
// other values unchanged.
func (v value) as(wanted kind) value {
	switch {
	case v.kind != kindUntyped || len(v.text) > spelledMax:
	case wanted == kindInt, wanted == kindFloat:
		if number, ok := decimalNumber(v.text); ok {
			return number
		}
	case wanted == kindBool:
		if isTrue := strings.EqualFold(v.text, "true"); isTrue || strings.EqualFold(v.text, "false") {
			return boolValue(isTrue)
		}
	}
	return v
}

// compare returns unknown if either side is unknown, and false for values of different types, as
// JMS requires.
func compare(op operation, a, b value) truth {
	if a.kind == kindUnknown || b.kind == kindUnknown {
		return unknown
	}
	if a.kind == kindUntyped {
		a = a.as(b.kind)
	} else if b.kind == kindUntyped {
		b = b.as(a.kind)
	}
	var order int
	switch {
	case a.kind == kindInt && b.kind == kindInt, a.kind == kindBool && b.kind == kindBool && op <= opUnequal:
		order = cmp.Compare(int64(a.bits), int64(b.bits))
	case a.isText() && b.isText():
		if op <= opUnequal {
			return truthOf((a.text == b.text) == (op == opEqual))
		}
		order = strings.Compare(a.text, b.text)
	case !a.isNumber() || !b.isNumber():
		return no
	case math.IsNaN(a.float()) || math.IsNaN(b.float()):
		return truthOf(op == opUnequal)
	default:
		order = cmp.Compare(a.float(), b.float())
	}
	return outcomes[op][order+1]
}

// outcomes has the result of each comparison if the left side is less, equal or greater.
var outcomes = [...][3]truth{
	opEqual: {no, yes, no}, opUnequal: {yes, no, yes},
	opLess: {yes, no, no}, opAtMost: {yes, yes, no}, opGreater: {no, no, yes}, opAtLeast: {no, yes, yes},
}

// calculate returns unknown unless both sides are numbers, and for a division by zero. Integer
// operands give an integer if the result fits in 64 bits, but a division keeps its fraction, as in
// RabbitMQ and ActiveMQ.
func calculate(op operation, a, b value) value {
	a, b = a.as(kindInt), b.as(kindInt)
	if !a.isNumber() || !b.isNumber() || op >= opDivide && b.float() == 0 {
		return value{}
	}
	var f float64
	var n int64
	switch x, y := int64(a.bits), int64(b.bits); op {
	case opAdd:
		f, n = a.float()+b.float(), x+y
	case opSubtract:
		f, n = a.float()-b.float(), x-y
	case opMultiply:
		f, n = a.float()*b.float(), x*y
	case opDivide:
		return floatValue(a.float() / b.float())
	case opRemainder:
		if a.kind != kindInt || b.kind != kindInt {
			return value{}
		}
		return intValue(x % y)
	}
	// An integer that has overflowed is at least 2^64 away from the true result.
	if a.kind == kindInt && b.kind == kindInt && math.Abs(f-float64(n)) < 1<<63 {
		return intValue(n)
	}
	return floatValue(f)
}
