package sidebyside

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
)

// NamesType reports whether a queue's arguments have its type. RabbitMQ 3.13 may write "undefined".
func NamesType(arguments json.RawMessage) bool {
	var named struct {
		Type string `json:"x-queue-type"`
	}
	return json.Unmarshal(arguments, &named) == nil && named.Type != "" && named.Type != undefined
}

// queueCreator returns a create function that gives Polylog's copy of a queue the original's type.
// It adds the type only if the vhost has another default. The copy may be restored to RabbitMQ 3,
// which would then refuse declarations without the type.
func (s *session) queueCreator(ctx context.Context) func(context.Context, change) error {
	var vhost struct {
		Default string `json:"default_queue_type"`
	}
	readVhost := sync.OnceValue(func() error { return s.sides[here].get(ctx, s.sides[here].path("vhosts"), &vhost) })
	return func(ctx context.Context, c change) error {
		q := *c.queue
		if c.on == there || !q.Durable || q.AutoDelete || NamesType(q.Arguments) {
			return s.create(ctx, c)
		}
		var arguments map[string]json.RawMessage
		if err := cmp.Or(readVhost(), json.Unmarshal(asTable(q.Arguments), &arguments)); err != nil {
			return err
		}
		delete(arguments, "x-queue-type")
		if cmp.Or(vhost.Default, "classic") != q.Type {
			arguments["x-queue-type"], _ = json.Marshal(q.Type) // a string always encodes
		}
		q.Arguments, _ = json.Marshal(arguments) // the values were decoded from JSON
		c.queue = &q
		return s.create(ctx, c)
	}
}
