package exchange

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	routingPrefix  = "r/"
	exchangePrefix = "r/e/"
	bindingPrefix  = "r/b/"
	stampPrefix    = "r/s/"
	versionKey     = "r/v"

	idLength         = len(topic.ID{})
	digestLength     = 16
	bindingKeyLength = len(bindingPrefix) + 2*idLength + digestLength
)

// An exchange or binding is stored as the byte valueVersion and two AMQP field tables: its own
// fields, and the client's arguments. Readers ignore fields that they do not know.
const valueVersion = 1

func appendExchangeKey(dst []byte, namespace string, name []byte) []byte {
	dst = append(append(dst, exchangePrefix...), byte(len(namespace)))
	return append(append(dst, namespace...), name...)
}

func exchangeKey(namespace, name string) string {
	return string(appendExchangeKey(nil, namespace, []byte(name)))
}

// bindingKey is the same for two bindings with equal ends, routing keys and arguments.
func bindingKey(sourceID, destinationID string, b *Binding) string {
	digest := sha256.Sum256(append(appendCanonicalTable(nil, b.Arguments), b.Key...))
	return bindingPrefix + sourceID + destinationID + string(digest[:digestLength])
}

func bindingEnds(key string) (sourceID, destinationID string) {
	ids := key[len(bindingPrefix):]
	return ids[:idLength], ids[idLength : 2*idLength]
}

func encodeExchange(id string, d *Declaration, applied string) ([]byte, error) {
	var f message.TableBuilder
	f.Text("id", id)
	f.Text("namespace", d.Namespace)
	f.Text("name", d.Name)
	f.Text("type", string(d.Type))
	f.Bool("durable", d.Durable)
	f.Bool("auto-delete", d.AutoDelete)
	f.Bool("internal", d.Internal)
	if applied != "" {
		f.Text("policies", applied)
	}
	return encodeValue(&f, d.Arguments)
}

func decodeExchange(raw []byte) (*exchange, error) {
	f, arguments, err := decodeValue(raw)
	if err != nil {
		return nil, err
	}
	x, err := newExchange(Declaration{
		Namespace: string(textOf(f, "namespace")), Name: string(textOf(f, "name")),
		Type: Type(textOf(f, "type")), Arguments: arguments,
		Durable: flagOf(f, "durable"), AutoDelete: flagOf(f, "auto-delete"), Internal: flagOf(f, "internal"),
	})
	if err != nil {
		return nil, err
	}
	if x.id, x.raw = string(textOf(f, "id")), raw; len(x.id) != idLength {
		return nil, errors.New("the stored exchange has no id")
	}
	x.impose(string(textOf(f, "policies")))
	return x, nil
}

// encodeBinding repeats the source's type, so that a binding can be loaded before its source. A
// binding has a condition only if it is marked as conditional. Before revision 5 the arguments of a
// condition had no effect, and the bindings of that time keep their meaning.
func encodeBinding(sourceType Type, b *Binding, conditional bool) ([]byte, error) {
	var f message.TableBuilder
	f.Text("namespace", b.Namespace)
	f.Text("from", b.Source)
	f.Text("type", string(sourceType))
	f.Text("to", b.Destination)
	f.Bool("exchange", b.ToExchange)
	f.Text("key", b.Key)
	if conditional {
		f.Bool("conditional", true)
	}
	return encodeValue(&f, b.Arguments)
}

func decodeBinding(raw []byte) (sourceType Type, b Binding, err error) {
	f, arguments, err := decodeValue(raw)
	if err != nil {
		return "", b, err
	}
	return Type(textOf(f, "type")), Binding{
		Namespace: string(textOf(f, "namespace")), Source: string(textOf(f, "from")),
		Destination: string(textOf(f, "to")), ToExchange: flagOf(f, "exchange"),
		Key: string(textOf(f, "key")), Arguments: arguments,
	}, nil
}

func isConditional(rawBinding []byte) bool {
	f, _, _ := decodeValue(rawBinding) // an unreadable value has no fields
	return flagOf(f, "conditional")
}

func encodeValue(fields *message.TableBuilder, arguments message.Table) ([]byte, error) {
	t, err := fields.Table()
	if err != nil {
		return nil, err
	}
	return arguments.AppendTo(t.AppendTo([]byte{valueVersion})), nil
}

func decodeValue(raw []byte) (fields, arguments message.Table, err error) {
	if len(raw) == 0 || raw[0] != valueVersion {
		return fields, arguments, fmt.Errorf("the stored exchange or binding is not of version %d", valueVersion)
	}
	if fields, raw, err = message.ParseTable(raw[1:]); err == nil {
		arguments, _, err = message.ParseTable(raw)
	}
	return fields, arguments, err
}

// textOf returns a field's text, or nil if the table has no such text.
func textOf(t message.Table, name string) []byte {
	v, _ := t.Get(name)
	text, _ := v.Text()
	return text
}

func flagOf(t message.Table, name string) bool {
	v, _ := t.Get(name)
	on, _ := v.Bool()
	return on
}
