package sidebyside

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"time"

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

// readBack returns the new bindings that a look will recognize. A broker may list arguments
// otherwise than it was given them. The copy would then seem deleted, so such a binding is not
// agreed on until a look shows the copy.
func (s *session) readBack(ctx context.Context, bound []change) []change {
	hasArguments := func(c change) bool { return canonical(c.binding.Arguments, "") != "{}" }
	for _, w := range bothSides {
		isDoubtful := func(c change) bool { return c.on == w && hasArguments(c) }
		if slices.ContainsFunc(bound, isDoubtful) {
			began := time.Now()
			v, err := s.view(ctx, w)
			if w == there { // the next look waits for longer, so that the source is not kept busy
				s.listed, s.listing = time.Now(), s.listing+time.Since(began)
			}
			bound = slices.DeleteFunc(bound, func(c change) bool { return isDoubtful(c) && (err != nil || !v.has(c.item)) })
		}
	}
	return bound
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
