package sidebyside

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A binding on a header without a value matches every message that has the header. RabbitMQ's API
// lists the missing value as the string "undefined".

const undefined = "undefined"

var (
	undefinedValue = regexp.MustCompile(`:\s*"undefined"`)
	// needsAMQP reports whether arguments contain a value that the HTTP API would reject or change: a
	// missing value, bytes, or a float.
	needsAMQP = regexp.MustCompile(`null|\d[.eE]|` + importapi.NotUTF8)
)

// RestoreVoids returns the JSON of RabbitMQ's binding arguments with null for each missing value.
func RestoreVoids(arguments json.RawMessage) json.RawMessage {
	if !undefinedValue.Match(arguments) {
		return arguments
	}
	return undefinedValue.ReplaceAll(arguments, []byte(":null"))
}

// readBack returns the new bindings that a poll will recognize. A broker may list arguments
// differently from how they were given. The copy would then seem deleted, so such a binding is not
// recorded as agreed until a poll shows the copy.
func (s *session) readBack(ctx context.Context, bound []change) []change {
	hasArguments := func(c change) bool { return canonical(c.binding.Arguments, "") != "{}" }
	for _, w := range bothSides {
		isDoubtful := func(c change) bool { return c.on == w && hasArguments(c) }
		if slices.ContainsFunc(bound, isDoubtful) {
			began := time.Now()
			v, err := s.view(ctx, w)
			if w == there { // delay the next poll, so that the source is not kept busy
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
		_, err = amqpclient.Call[*wire.ExchangeBindOk](ch, &wire.ExchangeBind{Source: from, Destination: to, RoutingKey: key, Arguments: arguments})
	} else {
		_, err = amqpclient.Call[*wire.QueueBindOk](ch, &wire.QueueBind{Exchange: from, Queue: to, RoutingKey: key, Arguments: arguments})
	}
	switch e, ok := errors.AsType[*amqpclient.CloseError](err); {
	case !ok || e.Scope != amqpclient.OfChannel:
		return err
	case e.Code == wire.NotFound: // the binding's source or destination was just deleted, which the next poll shows
		return nil
	}
	return declined{err}
}
