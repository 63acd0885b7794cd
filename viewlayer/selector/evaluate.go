package selector

// truth is a value of SQL's three-valued logic. With this order, AND is the minimum and OR the
// maximum.
type truth uint8

const (
	no truth = iota
	unknown
	yes
)

func truthOf(b bool) truth {
	if b {
		return yes
	}
	return no
}

// operation says what a node does. The code relies on the order within each group.
type operation uint8

const (
	opEqual operation = iota
	opUnequal
	opLess
	opAtMost
	opGreater
	opAtLeast

	opAnd
	opOr
	opNot
	opIsNull
	opIn // the first operand is among the others
	opLike

	opLiteral
	opProperty
	opField

	opAdd
	opSubtract
	opMultiply
	opDivide
	opRemainder
)

type node struct {
	op    operation
	field field // for opField
	// isDirect means that the node compares the property called name with value. It duplicates its
	// operands to avoid cache misses, which dominate the time to try a thousand selectors.
	isDirect bool
	value    value  // for opLiteral
	name     string // for opProperty
	operands []*node
	pattern  pattern // for opLike
	at       int     // the node's byte offset in the selector, for errors
}

// Selects reports whether the condition is true for a message.
func (s *Selector) Selects(m *Message) bool { return s == nil || s.root.test(m) == yes }

// test evaluates the node as a condition. A value that is not a boolean is unknown.
func (n *node) test(m *Message) (t truth) {
	switch n.op {
	case opEqual, opUnequal, opLess, opAtMost, opGreater, opAtLeast:
		if n.isDirect {
			return compare(n.op, m.property(n.name), n.value)
		}
		return compare(n.op, n.operands[0].evaluate(m), n.operands[1].evaluate(m))
	case opAnd:
		t = yes
		for i := 0; i < len(n.operands) && t != no; i++ {
			t = min(t, n.operands[i].test(m))
		}
		return t
	case opOr:
		for i := 0; i < len(n.operands) && t != yes; i++ {
			t = max(t, n.operands[i].test(m))
		}
		return t
	case opNot:
		return yes - n.operands[0].test(m)
	case opIsNull:
		return truthOf(n.operands[0].evaluate(m).kind == kindUnknown)
	case opIn:
		left := n.operands[0].evaluate(m)
		for i := 1; i < len(n.operands) && t != yes; i++ {
			t = max(t, compare(opEqual, left, n.operands[i].evaluate(m)))
		}
		return t
	case opLike:
		if v := n.operands[0].evaluate(m); v.kind != kindUnknown {
			return truthOf(v.isText() && n.pattern.matches(v.text))
		}
	default:
		if v := n.evaluate(m).as(kindBool); v.kind == kindBool {
			return truthOf(v.bits != 0)
		}
	}
	return unknown
}

func (n *node) evaluate(m *Message) value {
	switch n.op {
	case opLiteral:
		return n.value
	case opProperty:
		return m.property(n.name)
	case opField:
		return m.field(n.field)
	case opAdd, opSubtract, opMultiply, opDivide, opRemainder:
		return calculate(n.op, n.operands[0].evaluate(m), n.operands[1].evaluate(m))
	}
	if t := n.test(m); t != unknown {
		return boolValue(t == yes)
	}
	return value{}
}
