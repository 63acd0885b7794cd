package wire

import (
	"encoding/binary"
	"iter"
)

// Properties is an encoded list of properties, without its length. Two lists can be joined with
// append. Packets of versions before 5 have no properties: Append leaves them out.
type Properties []byte

// Property is one entry of Properties.
type Property struct {
	ID    PropertyID
	Int   uint32 // the value of a numeric property
	Name  []byte // the name of a user property
	Value []byte // the value of a string, of binary data or of a user property
}

// All yields the properties in order. It stops at bytes that are not a property.
func (ps Properties) All() iter.Seq[Property] {
	return func(yield func(Property) bool) {
		r := parser{Frame: Frame{body: ps}}
		for r.more() {
			if p := r.property(); r.err != nil || !yield(p) {
				return
			}
		}
	}
}

// Int returns the value of the first numeric property with this identifier.
func (ps Properties) Int(id PropertyID) (value uint32, found bool) {
	p, found := ps.find(id)
	return p.Int, found
}

// Bytes returns the value of the first string or binary property with this identifier.
func (ps Properties) Bytes(id PropertyID) (value []byte, found bool) {
	p, found := ps.find(id)
	return p.Value, found
}

func (ps Properties) find(id PropertyID) (Property, bool) {
	for p := range ps.All() {
		if p.ID == id {
			return p, true
		}
	}
	return Property{}, false
}

// Add appends a property and returns the list, as append does.
func (ps Properties) Add(p Property) Properties {
	ps = append(ps, byte(p.ID))
	switch propertyRules[p.ID].kind {
	case kindFlag:
		return append(ps, byte(p.Int))
	case kindUint16:
		return appendUint16(ps, uint16(p.Int))
	case kindUint32:
		return binary.BigEndian.AppendUint32(ps, p.Int)
	case kindVarint:
		return appendVarint(ps, int(p.Int))
	case kindBinary, kindString:
		return appendField(ps, p.Value)
	case kindPair:
		return appendField(appendField(ps, p.Name), p.Value)
	}
	panic("mqtt/wire: unknown " + p.ID.String())
}

// AddInt appends a numeric property.
func (ps Properties) AddInt(id PropertyID, value uint32) Properties {
	return ps.Add(Property{ID: id, Int: value})
}

// AddBytes appends a string or binary property.
func (ps Properties) AddBytes(id PropertyID, value []byte) Properties {
	return ps.Add(Property{ID: id, Value: value})
}

// AddString is AddBytes for a string.
func (ps Properties) AddString(id PropertyID, value string) Properties {
	return appendField(append(ps, byte(id)), value)
}

// AddUser appends a user property.
func (ps Properties) AddUser(name, value []byte) Properties {
	return ps.Add(Property{ID: UserProperty, Name: name, Value: value})
}

func (ps Properties) append(b []byte, v Version) []byte {
	if v != V5 {
		return b
	}
	return append(appendVarint(b, len(ps)), ps...)
}

// property reads one property without checking its value. The identifier is a variable byte
// integer by the specification, but all known ones take one byte.
func (r *parser) property() Property {
	p := Property{ID: PropertyID(r.byte("property"))}
	switch rule := &propertyRules[p.ID]; rule.kind {
	case kindFlag:
		p.Int = r.integer(1, rule.name)
	case kindUint16:
		p.Int = r.integer(2, rule.name)
	case kindUint32:
		p.Int = r.integer(4, rule.name)
	case kindVarint:
		p.Int = uint32(r.varint(rule.name))
	case kindBinary, kindString:
		p.Value = r.binary(rule.name)
	case kindPair:
		p.Name = r.binary(rule.name)
		p.Value = r.binary(rule.name)
	default:
		r.fail(MalformedPacket, "%v is unknown", p.ID)
	}
	return p
}
