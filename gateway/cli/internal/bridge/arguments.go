package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A binding by a header without a value matches each message that has the header. RabbitMQ's API
// lists the missing value as the text "undefined".

const undefined = "undefined"

var (
	undefinedValue = regexp.MustCompile(`:\s*"undefined"`)
	// needsAMQP finds what an API would refuse or change: a missing value, bytes, or a float.
	needsAMQP = regexp.MustCompile(`null|\d[.eE]|` + importapi.NotUTF8)
)

// RestoreVoids returns the JSON of RabbitMQ's binding arguments with null for each missing value.
func RestoreVoids(arguments json.RawMessage) json.RawMessage {
	if !undefinedValue.Match(arguments) {
		return arguments
	}
	return undefinedValue.ReplaceAll(arguments, []byte(":null"))
}

// readsBack reports whether a side lists a binding as it has just been given it.
func (s *session) readsBack(ctx context.Context, c change) bool {
	var listed []importapi.Binding
	side := s.sides[c.on]
	return side.get(ctx, side.bindingsPath(c.binding), &listed) == nil && slices.ContainsFunc(listed, func(b importapi.Binding) bool {
		if c.on == there && s.HidesVoids {
			b.Arguments = RestoreVoids(b.Arguments)
		}
		return bindingItem(&b) == c.item
	})
}

func (s *session) bindByAMQP(ctx context.Context, on where, b *importapi.Binding) error {
	table, _, err := message.ParseTable(b.Table)
	if b.Table == nil {
		table, err = importapi.ParseArguments(b.Arguments)
	}
	if err != nil {
		return declined{err}
	}
	ch, err := s.declaring[on].Open(ctx, s.name)
	if err != nil {
		return err
	}
	defer ch.Drop()
	from, to, key, arguments := []byte(b.Source), []byte(b.Destination), []byte(b.Key), table.Bytes()
	if b.DestinationType == "exchange" {
		_, err = remote.Call[*wire.ExchangeBindOk](ch, &wire.ExchangeBind{Source: from, Destination: to, RoutingKey: key, Arguments: arguments})
	} else {
		_, err = remote.Call[*wire.QueueBindOk](ch, &wire.QueueBind{Exchange: from, Queue: to, RoutingKey: key, Arguments: arguments})
	}
	switch e, ok := errors.AsType[*remote.CloseError](err); {
	case !ok || e.Scope != remote.OfChannel:
		return err
	case e.Code == wire.NotFound: // one of its ends has just gone, which the next look shows
		return nil
	}
	return declined{err}
}
