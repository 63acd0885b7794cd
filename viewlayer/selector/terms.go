package selector

import (
	"encoding/binary"
	"slices"
)

// A term is a name with a value, encoded so that equal values give equal terms. A selector can be
// true only for a message that has all of its terms. So an index of terms finds the few selectors
// among many that are worth trying.

// termsMax limits the terms of a selector, because each uses a node of the index.
const termsMax = 4

// termFields are the fields that produce terms. Subscribers often differ in only one of them.
var termFields = []field{fieldJMSCorrelationID, fieldJMSType, fieldCorrelationID, fieldSubject, fieldGroupID}

// Terms returns the sorted terms that every matching message has. They come from the equality
// comparisons with a literal that the condition joins with AND. Each term is several bytes long.
func (s *Selector) Terms() (terms []string) {
	if s == nil {
		return nil
	}
	terms = s.root.appendTerms(nil)
	slices.Sort(terms)
	return slices.Compact(terms)
}

func (n *node) appendTerms(terms []string) []string {
	switch n.op {
	case opAnd:
		for _, each := range n.operands {
			terms = each.appendTerms(terms)
		}
	case opEqual:
		left, v := n.operands[0], n.operands[1].value
		switch {
		case len(terms) == termsMax, n.operands[1].op != opLiteral, v.kind == kindBool:
		case left.op == opProperty:
			return append(terms, string(appendTerm(nil, fieldCount, left.name, v)))
		case left.op == opField && slices.Contains(termFields, left.field):
			return append(terms, string(appendTerm(nil, left.field, "", v)))
		}
	}
	return terms
}

// appendTerm appends the term of a number or a text. For an application property, the name is set
// and the field is fieldCount.
func appendTerm(dst []byte, f field, name string, v value) []byte {
	dst = append(binary.AppendUvarint(append(dst, byte(f)), uint64(len(name))), name...)
	if v.isText() {
		return append(append(dst, 't'), v.text...)
	}
	if v.float() == 0 { // -0 has a different bit pattern
		return append(dst, 'n')
	}
	return binary.BigEndian.AppendUint64(append(dst, 'n'), floatValue(v.float()).bits)
}

// Terms returns the message's terms in order. They are valid until Reset.
func (m *Message) Terms() []string {
	if m.hasTerms {
		return m.terms
	}
	if !m.hasNamed {
		m.readNamed()
	}
	for _, n := range m.named {
		m.addTerm(fieldCount, n.name, n.value)
		if number := n.value.as(kindInt); number.kind != n.value.kind {
			m.addTerm(fieldCount, n.name, number)
		}
	}
	for _, f := range termFields {
		m.addTerm(f, "", m.field(f))
	}
	slices.Sort(m.terms)
	m.terms, m.hasTerms = slices.Compact(m.terms), true
	return m.terms
}

func (m *Message) addTerm(f field, name string, v value) {
	if v.isText() || v.isNumber() {
		start := len(m.termBytes)
		m.termBytes = appendTerm(m.termBytes, f, name, v)
		m.terms = append(m.terms, borrow(m.termBytes[start:]))
	}
}
