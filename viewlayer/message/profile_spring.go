package message

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"time"
	"unicode/utf8"
)

// On Kafka, Spring lists the Java class of each header in one more header, and gives applications
// the others as bytes. The values are JSON, but a string needs quotes only if it begins with one.

const (
	springTypesName   = "spring_json_header_types"
	springContentType = "contentType"
	// springTypesMax bounds the list that a converter parses and caches.
	springTypesMax = 64 << 10
)

// javaClasses has the class of each AMQP type. An unsigned integer needs the next wider class.
var javaClasses = [256]string{
	TypeText: "java.lang.String", TypeBool: "java.lang.Boolean", TypeInt8: "java.lang.Byte",
	TypeInt16: "java.lang.Short", TypeInt16Spec: "java.lang.Short", TypeUint8: "java.lang.Short",
	TypeInt32: "java.lang.Integer", TypeUint16: "java.lang.Integer",
	TypeInt64: "java.lang.Long", TypeInt64Spec: "java.lang.Long", TypeUint32: "java.lang.Long",
	TypeFloat: "java.lang.Float", TypeDouble: "java.lang.Double", TypeTimestamp: "java.util.Date",
	TypeDecimal: "java.math.BigDecimal", TypeArray: "java.util.ArrayList",
}

// otherClasses has further classes that Spring AMQP sends with one of these types.
var otherClasses = map[string]FieldType{
	"java.util.UUID": TypeText, "java.util.LinkedList": TypeArray, "java.util.Arrays$ArrayList": TypeArray,
	"java.util.Collections$EmptyList": TypeArray, "java.util.Collections$SingletonList": TypeArray,
	"java.util.Collections$UnmodifiableRandomAccessList": TypeArray,
	"java.util.ImmutableCollections$List12":              TypeArray, "java.util.ImmutableCollections$ListN": TypeArray,
}

// springTypes caches the last parsed list, because a producer sends the same one in most records.
type springTypes struct {
	source  []byte
	byName  map[string]FieldType
	written []byte // the list that storeSpring builds
}

// of returns the types that a message's list gives its headers, or nil without a valid list.
func (s *springTypes) of(headers Table) map[string]FieldType {
	v, _ := headers.Get(springTypesName)
	list, ok := v.Text()
	if !ok || len(list) > springTypesMax {
		return nil
	}
	if bytes.Equal(list, s.source) {
		return s.byName
	}
	var classes map[string]string
	if json.Unmarshal(list, &classes) != nil {
		return nil
	}
	s.source, s.byName = append(s.source[:0], list...), map[string]FieldType{}
	for name, class := range classes {
		s.byName[name] = otherClasses[class]
		for _, t := range [...]FieldType{
			TypeText, TypeBool, TypeInt8, TypeInt16, TypeInt32, TypeInt64, TypeFloat, TypeDouble, TypeTimestamp, TypeDecimal, TypeArray,
		} {
			if javaClasses[t] == class {
				s.byName[name] = t
			}
		}
	}
	return s.byName
}

func isQuoted(text []byte) bool { return len(text) > 0 && text[0] == '"' }

// typed returns a header's value with its listed type, or unchanged if the text does not fit that
// type. The value is valid until the next call.
func (a *adapter) typed(f Field, types map[string]FieldType) Value {
	text, ok := f.Value.Text()
	t := types[string(f.Name)]
	if !ok || t == 0 || t == TypeText && !isQuoted(text) {
		return f.Value
	}
	if isQuoted(text) {
		var unquoted string
		if json.Unmarshal(text, &unquoted) != nil {
			return f.Value
		}
		text = []byte(unquoted)
	}
	if t == TypeTimestamp {
		text = dateSeconds(text)
	}
	if t == TypeArray {
		a.value, ok = parseJSONList(a.value[:0], text)
	} else {
		a.value, ok = parseText(a.value[:0], t, text)
	}
	if !ok {
		return f.Value
	}
	return Value{a.value}
}

// parseJSONList appends a JSON array of scalars, with the types that Jackson gives its elements.
func parseJSONList(dst, text []byte) (out []byte, ok bool) {
	var items []json.RawMessage
	if len(text) > springTypesMax || json.Unmarshal(text, &items) != nil || items == nil {
		return dst, false
	}
	out = beginSized(dst, TypeArray)
	for _, item := range items {
		t := TypeInt64
		switch _, err := strconv.ParseInt(string(item), 10, 32); {
		case item[0] == 'n':
			out = append(out, byte(TypeVoid))
			continue
		case isQuoted(item):
			var s string
			_ = json.Unmarshal(item, &s) // the whole array is valid
			t, item = TypeText, []byte(s)
		case item[0] == 't', item[0] == 'f':
			t = TypeBool
		case bytes.ContainsAny(item, ".eE"):
			t = TypeDouble
		case err == nil:
			t = TypeInt32
		}
		if out, ok = parseText(out, t, item); !ok { // also for an array or an object
			return dst, false
		}
	}
	return endSized(out, len(dst)), true
}

// fitsJSON reports whether Jackson reads a value's text in the same way as a Kafka producer's.
func fitsJSON(v Value) bool {
	list, isList := v.Array()
	if !isList {
		f, _ := v.Float()
		return !math.IsNaN(f) && !math.IsInf(f, 0)
	}
	for it := list.Values(); it.Next(); {
		_, fits := it.value.Int()
		switch it.value.Type() {
		case TypeBool, TypeVoid:
			fits = true
		case TypeText:
			text, _ := it.value.Text()
			fits = utf8.Valid(text)
		case TypeFloat, TypeDouble: // a whole number is written without its point
			f, _ := it.value.Float()
			fits = fitsJSON(it.value) && f != math.Trunc(f)
		}
		if !fits {
			return false
		}
	}
	return true
}

// dateSeconds converts a Java Date to AMQP's seconds, or returns nil. Jackson 2 writes a Date as
// milliseconds, and Jackson 3 as in RFC 3339.
func dateSeconds(text []byte) []byte {
	if millis, err := strconv.ParseUint(string(text), 10, 64); err == nil {
		return strconv.AppendUint(nil, millis/1000, 10)
	}
	if at, err := time.Parse(time.RFC3339, string(text)); err == nil {
		return strconv.AppendInt(nil, at.Unix(), 10)
	}
	return nil
}

// storeSpring lists the headers' classes. Spring copies incoming headers to its output, so an
// existing list, contentType or record key may belong to an earlier message.
func (a *adapter) storeSpring() {
	p := &a.properties
	types := a.spring.of(p.Headers)
	a.spring.written = a.spring.written[:0]
	for it := p.Headers.Fields(); it.Next(); {
		switch f := it.field; {
		case string(f.Name) == springTypesName, string(f.Name) == springContentType && p.Has(FlagContentType):
		case string(f.Name) != HeaderRecordKey:
			a.addListed(f.Name, a.typed(f, types))
		case !a.choosesKey:
			a.add(f.Name, f.Value)
		}
	}
	if p.Has(FlagContentType) {
		a.value = appendForeign(a.value[:0], p.ContentType)
		a.addListed([]byte(springContentType), Value{a.value})
	}
	if len(a.spring.written) > 0 {
		a.spring.written = append(a.spring.written, '}')
		a.spring.written[0] = '{' // in place of the first comma
		a.addText([]byte(springTypesName), a.spring.written)
	}
}

// addListed adds a header, and lists its class if Spring can parse the header's text.
func (a *adapter) addListed(name []byte, v Value) {
	if text, _ := v.Text(); isQuoted(text) {
		a.addText(name, appendQuoted(nil, text))
	} else if seconds, ok := v.Timestamp(); ok && seconds <= math.MaxInt64/1000 {
		a.addText(name, strconv.AppendUint(nil, seconds*1000, 10))
	} else if ok { // too large for a Date
		a.add(name, v)
		return
	} else {
		a.add(name, v)
	}
	if class := javaClasses[v.Type()]; class != "" && fitsJSON(v) {
		list := appendQuoted(append(a.spring.written, ','), name)
		a.spring.written = append(append(append(list, ':', '"'), class...), '"')
	}
}

// deliverSpring replaces the list by typed values.
func (a *adapter) deliverSpring() {
	types := a.spring.of(a.properties.Headers)
	for it := a.properties.Headers.Fields(); it.Next(); {
		if string(it.field.Name) == springTypesName && types != nil {
			continue
		}
		v := a.typed(it.field, types)
		a.add(it.field.Name, v)
		if string(it.field.Name) == springContentType {
			a.setProperty(FlagContentType, v)
		}
	}
}
