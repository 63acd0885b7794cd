package importapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A binding's arguments are transferred in the form that RabbitMQ's API shows. That form preserves
// what Polylog's routing compares: a byte array is a string, and a float has a fraction. RabbitMQ
// also compares the types inside an array or a table, so a copy is made from Binding.Table.

// NotUTF8 begins the text that RabbitMQ's API shows for a value that JSON cannot hold.
const NotUTF8 = "Not UTF-8, base64 is: "

// SetArguments fills in Arguments, Table and IsInexact. It does not retain t.
func (b *Binding) SetArguments(t message.Table) {
	arguments, isPortable := describeArguments(t)
	b.Arguments, b.Table, b.IsInexact = arguments, nil, !isPortable
	if t.IsEmpty() || !isPortable {
		return
	}
	t = t.Clone()
	for it := t.Fields(); it.Next(); {
		v := it.Field().Value
		useRabbitMQsTypes(v)
		if v.Type() == message.TypeTimestamp { // RabbitMQ 4 does not match it with a timestamp in a header
			b.IsInexact = true
		}
	}
	b.Table = t.Bytes()
}

// useRabbitMQsTypes replaces, in place and at any depth, the type of short integers on which
// RabbitMQ would close the connection.
func useRabbitMQsTypes(v message.Value) {
	if t, is := v.Table(); is {
		for it := t.Fields(); it.Next(); {
			useRabbitMQsTypes(it.Field().Value)
		}
	} else if a, is := v.Array(); is {
		for it := a.Values(); it.Next(); {
			useRabbitMQsTypes(it.Value())
		}
	} else if v.Type() == message.TypeInt16Spec {
		v.Encoded()[0] = byte(message.TypeInt16)
	}
}

// describeArguments returns a binding's arguments as JSON, or nil if there are none. isPortable is
// false if RabbitMQ cannot read the table.
func describeArguments(t message.Table) (arguments json.RawMessage, isPortable bool) {
	if t.IsEmpty() {
		return nil, true
	}
	d := describer{isPortable: true}
	arguments, _ = json.Marshal(d.table(t)) // all values can be encoded as JSON
	return arguments, d.isPortable
}

type describer struct{ isPortable bool }

func (d *describer) table(t message.Table) map[string]any {
	fields := map[string]any{}
	for it := t.Fields(); it.Next(); {
		fields[string(it.Field().Name)] = d.value(it.Field().Value)
	}
	return fields
}

func (d *describer) value(v message.Value) any {
	if p, ok := v.Bytes(); ok && utf8.Valid(p) && !bytes.HasPrefix(p, []byte(NotUTF8)) {
		return string(p)
	} else if ok {
		return NotUTF8 + base64.StdEncoding.EncodeToString(p)
	}
	if n, ok := v.Int(); ok {
		return n
	}
	if f, ok := v.Float(); ok && !math.IsNaN(f) && !math.IsInf(f, 0) {
		return json.Number(strconv.FormatFloat(f, 'e', -1, 64))
	}
	if on, ok := v.Bool(); ok {
		return on
	}
	if t, ok := v.Table(); ok {
		return d.table(t)
	}
	if a, ok := v.Array(); ok {
		values := []any{}
		for it := a.Values(); it.Next(); {
			values = append(values, d.value(it.Value()))
		}
		return values
	}
	if v.IsVoid() {
		return nil
	}
	d.isPortable = d.isPortable && (v.Type() == message.TypeDecimal || v.Type() == message.TypeTimestamp) // otherwise the float is not a valid JSON number
	return base64.StdEncoding.EncodeToString(v.Encoded())
}

// ParseArguments reads a binding's Arguments. A decimal or a timestamp becomes a string.
func ParseArguments(arguments json.RawMessage) (t message.Table, err error) {
	var fields map[string]any
	d := json.NewDecoder(bytes.NewReader(arguments))
	d.UseNumber()
	if err := d.Decode(&fields); err != nil {
		return t, err
	}
	var b message.TableBuilder
	addArguments(&b, fields)
	return b.Table()
}

func addArguments(b *message.TableBuilder, fields map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		addArgument(b, name, fields[name])
	}
}

func addArgument(b *message.TableBuilder, name string, value any) {
	switch v := value.(type) {
	case nil:
		b.Void(name)
	case bool:
		b.Bool(name, v)
	case string:
		if encoded, is := strings.CutPrefix(v, NotUTF8); is {
			if p, err := base64.StdEncoding.DecodeString(encoded); err == nil {
				v = string(p)
			}
		}
		b.Text(name, v)
	case json.Number:
		if n, err := v.Int64(); err == nil {
			b.Int64(name, n)
		} else {
			f, _ := v.Float64() // an overflow returns an infinity
			b.Double(name, f)
		}
	case map[string]any:
		b.OpenTable(name)
		addArguments(b, v)
		b.Close()
	case []any:
		b.OpenArray(name)
		for _, element := range v {
			addArgument(b, "", element)
		}
		b.Close()
	}
}
