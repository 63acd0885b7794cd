package sidebyside

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The source's API lists a binding's arguments without their types. A copy with other types may
// match other messages, and RabbitMQ does not remove it when a client unbinds. However, a binding's
// properties key is a checksum that covers the types, so the importer guesses types until the
// checksum matches.

const (
	// guessesMax limits a search, so that at most one search in 200,000 accepts a wrong guess.
	guessesMax = 20_000
	// guessBytes is the size beyond which a guess counts as several.
	guessBytes = 256
)

// mayHideType reports whether arguments contain a value whose type affects matching: a number, an
// array or a table.
var mayHideType = regexp.MustCompile(`"\s*:\s*[-\d\[{]`)

// typeCache holds the bindings whose types were restored, keyed by typeKey.
type typeCache map[string]importapi.Binding

// restoreTypes gives the source's bindings their exact arguments, or marks them as inexact. It
// returns the cache for the next call.
func (v *vhost) restoreTypes(ctx context.Context, bindings []importapi.Binding, old typeCache) (typeCache, error) {
	cache, restore := typeCache{}, guessTypes
	isAsked := v.HidesVoids // a Polylog source's keys do not cover types, but it can report them
	for i := range bindings {
		b := &bindings[i]
		if len(b.Arguments) <= len("{}") {
			continue
		}
		if ctx.Err() != nil {
			return old, context.Cause(ctx)
		}
		id := v.typeKey(b)
		exact, isKnown := old[id]
		if !isKnown {
			exact, isKnown = cache[id]
		}
		if !isKnown && !isAsked {
			var err error
			if restore, err = v.askForTypes(ctx); err != nil {
				return old, err
			}
			isAsked = true
		}
		if !isKnown {
			exact, isKnown = restore(*b)
		}
		if isKnown {
			cache[id] = exact
		}
		b.Arguments, b.Table, b.IsInexact = exact.Arguments, exact.Table, exact.IsInexact
	}
	return cache, nil
}

// typeKey returns a key that is equal for bindings with the same types. Polylog's checksum does not
// cover the types.
func (v *vhost) typeKey(b *importapi.Binding) string {
	if v.HidesVoids {
		return checksumIn(b.PropertiesKey) + string(b.Arguments)
	}
	return string(itemOf(b.Source, b.DestinationType, b.Destination, b.PropertiesKey))
}

func checksumIn(propertiesKey string) string {
	_, checksum, _ := strings.Cut(propertiesKey, "~")
	return checksum
}

// askForTypes requests the types from a Polylog source. A binding that the source no longer has
// stays as listed.
func (v *vhost) askForTypes(ctx context.Context) (func(importapi.Binding) (importapi.Binding, bool), error) {
	var t importapi.Topology
	if err := v.sides[there].get(ctx, v.sides[there].importPath("topology"), &t); err != nil && !isRefusal(err) {
		return nil, err
	}
	reported := map[string]importapi.Binding{}
	for _, b := range t.Bindings {
		reported[v.typeKey(&b)] = b
	}
	return func(b importapi.Binding) (importapi.Binding, bool) {
		if exact, has := reported[v.typeKey(&b)]; has {
			return exact, true
		}
		return b, t.Bindings == nil
	}, nil
}

// guessTypes guesses the types for a RabbitMQ source. Its result never changes, so it can always be
// cached.
func guessTypes(b importapi.Binding) (_ importapi.Binding, isFinal bool) {
	b.Arguments = RestoreVoids(b.Arguments)
	b.IsInexact = mayHideType.Match(b.Arguments)
	listed, err := importapi.ParseArguments(b.Arguments)
	if err != nil {
		return b, true
	}
	whole, _, _ := message.ParseValue(listed.AppendTo([]byte{byte(message.TypeTable)})) // the encoding is well formed
	left := guessesMax
	isLast := func(encoded []byte) bool {
		table, _, _ := message.ParseTable(encoded[1:]) // the encoding is well formed
		if checksumOf(table) == checksumIn(b.PropertiesKey) {
			b.SetArguments(table)
			return true
		}
		left -= 1 + len(encoded)/guessBytes
		return left <= 0
	}
	for _, t := range integerTypes { // most clients give all integers one type
		uniform := func(v message.Value) [][]byte {
			forms := formsOf(v)
			return forms[max(slices.IndexFunc(forms, func(form []byte) bool { return form[0] == byte(t.kind) }), 0):][:1]
		}
		if guess(nil, whole, uniform, isLast) {
			return b, true
		}
	}
	guess(nil, whole, formsOf, isLast)
	return b, true
}

// guess appends each form of a value to the encoding so far, until isLast accepts one.
func guess(encoded []byte, v message.Value, forms func(message.Value) [][]byte, isLast func([]byte) bool) bool {
	var names [][]byte // the field names, in encoded form
	var values []message.Value
	if t, is := v.Table(); is {
		for it := t.Fields(); it.Next(); {
			f := it.Field()
			names, values = append(names, append([]byte{byte(len(f.Name))}, f.Name...)), append(values, f.Value)
		}
	} else if a, is := v.Array(); is {
		for it := a.Values(); it.Next(); {
			names, values = append(names, nil), append(values, it.Value())
		}
	} else {
		return slices.ContainsFunc(forms(v), func(form []byte) bool { return isLast(append(encoded, form...)) })
	}
	encoded = append(encoded, byte(v.Type()), 0, 0, 0, 0)
	start := len(encoded)
	var from func(int, []byte) bool
	from = func(i int, encoded []byte) bool {
		if i == len(values) {
			binary.BigEndian.PutUint32(encoded[start-4:], uint32(len(encoded)-start))
			return isLast(encoded)
		}
		return guess(append(encoded, names[i]...), values[i], forms, func(encoded []byte) bool { return from(i+1, encoded) })
	}
	return from(0, encoded)
}

var integerTypes = []struct {
	kind     message.FieldType
	size     int
	min, max int64
}{
	{message.TypeInt32, 4, math.MinInt32, math.MaxInt32}, {message.TypeInt64, 8, math.MinInt64, math.MaxInt64},
	{message.TypeInt8, 1, math.MinInt8, math.MaxInt8}, {message.TypeInt16, 2, math.MinInt16, math.MaxInt16},
	{message.TypeUint8, 1, 0, math.MaxUint8}, {message.TypeUint16, 2, 0, math.MaxUint16},
	{message.TypeUint32, 4, 0, math.MaxUint32}, {message.TypeTimestamp, 8, 0, math.MaxInt64},
}

// formsOf returns the encodings of the plain values that the API lists like v.
func formsOf(v message.Value) (forms [][]byte) {
	add := func(kind message.FieldType, size int, bits uint64, rest ...byte) {
		forms = append(forms, slices.Concat([]byte{byte(kind)}, binary.BigEndian.AppendUint64(nil, bits)[8-size:], rest))
	}
	if n, isInt := v.Int(); isInt {
		for _, t := range integerTypes {
			if t.min <= n && n <= t.max {
				add(t.kind, t.size, uint64(n))
			}
		}
		return forms
	}
	if text, isText := v.Bytes(); isText || v.IsVoid() {
		if !isText || string(text) == undefined {
			add(message.TypeVoid, 0, 0)
			text = []byte(undefined)
		}
		add(message.TypeText, 4, uint64(len(text)), text...)
		add(message.TypeBytes, 4, uint64(len(text)), text...)
		return forms
	}
	forms = append(forms, v.Encoded())
	f, isFloat := v.Float()
	if isFloat && float64(float32(f)) == f {
		add(message.TypeFloat, 4, uint64(math.Float32bits(float32(f))))
	}
	if isFloat && f >= 0 && f < math.MaxUint8+1 {
		// RabbitMQ lists a decimal's scale before the point and its digits after it: 3.10 is 2.31.
		_, digits, _ := strings.Cut(strconv.FormatFloat(f, 'f', -1, 64), ".")
		for zeros := range 10 {
			if n, err := strconv.ParseUint("0"+digits+strings.Repeat("0", zeros), 10, 32); err == nil && (n > 0 || zeros == 0) {
				add(message.TypeDecimal, 5, uint64(f)<<32|n)
			}
		}
	}
	return forms
}

// differInNestedTypes reports whether RabbitMQ would match different messages with two bindings
// that are listed alike.
func differInNestedTypes(a, b *importapi.Binding) bool {
	if a.Table == nil || b.Table == nil || bytes.Contains(a.Arguments, []byte(boundFrom)) {
		return false
	}
	first, _, _ := message.ParseTable(a.Table) // a malformed table has no fields
	second, _, _ := message.ParseTable(b.Table)
	return !first.HasNestedValuesOf(second)
}

// inexactProxyQueues returns the exchanges to which a private queue has a binding that cannot be
// mirrored exactly.
func inexactProxyQueues(views [2]*view) (exchanges []string) {
	for _, v := range views {
		for _, b := range v.forProxyQueues {
			if b.IsInexact && !slices.Contains(exchanges, b.Source) {
				exchanges = append(exchanges, b.Source)
			}
		}
	}
	return exchanges
}
