package exchange

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The headers in which a publisher names further routing keys (RabbitMQ's sender-selected
// distribution). Consumers do not see BCC.
const (
	headerCC  = "CC"
	headerBCC = "BCC"
)

// address holds the parts of a message by which exchanges route it.
type address struct {
	keys       [][]byte // the routing key, then those of CC and BCC
	properties message.Properties
	deadLetter bool // a dead letter has no publisher that could get an error

	shown   message.TableBuilder // the headers without BCC
	encoded []byte               // the properties without BCC
	blind   message.BlindKeys
}

// read takes the address from a message, and removes the message's BCC header.
func (a *address) read(m *message.Published) error {
	if err := checkLength("routing key", len(m.RoutingKey), nameMax); err != nil {
		return err
	}
	a.keys = append(a.keys[:0], m.RoutingKey)
	a.properties = message.Properties{} // Parse keeps the values of properties that are absent
	if err := a.properties.Parse(m.Properties); err != nil || !a.properties.Has(message.FlagHeaders) {
		return err
	}
	blind, usesCC := false, m.Chain&message.IgnoreCC == 0
	for it := a.properties.Headers.Fields(); it.Next(); {
		if f := it.Field(); usesCC && string(f.Name) == headerCC || string(f.Name) == headerBCC {
			blind = blind || string(f.Name) == headerBCC
			if err := a.addKeys(f); err != nil {
				return err
			}
		}
	}
	if blind {
		return a.hideBCC(m)
	}
	return nil
}

// addKeys adds the texts of a CC or BCC header. It skips other entries, as RabbitMQ does.
func (a *address) addKeys(f message.Field) error {
	keys, ok := f.Value.Array()
	if !ok && !a.deadLetter {
		reason := fmt.Sprintf("its type is '%c', expected an array of routing keys", f.Value.Type())
		return &ArgumentError{"header '" + string(f.Name) + "'", reason}
	}
	for it := keys.Values(); it.Next(); {
		if key, ok := it.Value().Text(); ok {
			a.keys = append(a.keys, key)
		}
	}
	return nil
}

func (a *address) hideBCC(m *message.Published) (err error) {
	a.shown.Reset()
	a.blind = a.blind[:0]
	for it := a.properties.Headers.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) != headerBCC {
			a.shown.Value(borrow(f.Name), f.Value)
		} else {
			a.blind = a.blind.Append(f.Value)
		}
	}
	if a.properties.Headers, err = a.shown.Table(); err != nil {
		return err
	}
	a.encoded, err = a.properties.AppendTo(a.encoded[:0])
	m.WithBCC, m.Properties, m.Addressed = m.Properties, a.encoded, true
	return err
}
