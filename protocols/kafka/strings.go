package kafka

import (
	"math"
	"reflect"
	"strings"
	"sync"
)

// Flexible versions can express strings over stringMax bytes, but older versions cannot, and
// clients refuse them in every version. So a request with such a string is malformed, as in Kafka.
// A response can still contain one, from stored data or from another protocol. It is shortened
// there, because one client's string must not break the responses to other clients.

const (
	stringMax = math.MaxInt16
	// errorTextMax bounds an error message, which may quote names from the request.
	errorTextMax = 4 << 10
)

// shorten limits s to most bytes. It removes the middle, because a message's reason and an id's
// unique part often come last.
func shorten(s string, most int) string {
	const gap = "..."
	if len(s) <= most {
		return s
	}
	half := (most - len(gap)) / 2
	return strings.ToValidUTF8(s[:half]+gap+s[len(s)-half:], "")
}

// hasLongString reports whether a kmsg message, or a part of one, has a string over the limit.
func hasLongString(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		return v.Len() > stringMax
	case reflect.Pointer:
		return hasLongString(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if hasLongString(v.Field(i)) {
				return true
			}
		}
	case reflect.Slice:
		if v.Len() == 0 || !hasStrings(v.Type()) {
			return false // such as bytes, or the many partitions of a fetch
		}
		for i := range v.Len() {
			if hasLongString(v.Index(i)) {
				return true
			}
		}
	}
	return false
}

// typesWithStrings caches hasStrings by type.
var typesWithStrings sync.Map

// hasStrings reports whether a value of a type can contain a string. No kmsg type is recursive.
func hasStrings(t reflect.Type) (has bool) {
	if cached, is := typesWithStrings.Load(t); is {
		return cached.(bool)
	}
	switch t.Kind() {
	case reflect.String:
		has = true
	case reflect.Pointer, reflect.Slice:
		has = hasStrings(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			has = hasStrings(t.Field(i).Type) || has
		}
	}
	typesWithStrings.Store(t, has)
	return has
}

// shortenStrings shortens the strings over the limit in v, which must be settable. It copies the
// slices and pointers that lead to them, because a view may own those.
func shortenStrings(v reflect.Value) {
	if !hasLongString(v) {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(shorten(v.String(), stringMax))
	case reflect.Pointer:
		own := reflect.New(v.Type().Elem())
		own.Elem().Set(v.Elem())
		shortenStrings(own.Elem())
		v.Set(own)
	case reflect.Struct:
		for i := range v.NumField() {
			shortenStrings(v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.Zero(v.Type()), v))
		for i := range v.Len() {
			shortenStrings(v.Index(i))
		}
	}
}

// appendMessage appends the encoding of a kmsg message, in which it first shortens any string that
// kmsg refuses to encode. m must be a pointer.
func appendMessage(dst []byte, m interface{ AppendTo([]byte) []byte }) []byte {
	if encoded := m.AppendTo(dst); encoded != nil {
		return encoded
	}
	shortenStrings(reflect.ValueOf(m).Elem())
	return m.AppendTo(dst)
}
