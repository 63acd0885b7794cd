package bridge

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// spills reports whether the source has made dead letters of the messages that it has just refused.
// Those have arrived, as on one broker, and each further try would add a copy. If the dead letters
// lead nowhere, the messages wait as for any full queue, because their publishers have a confirm.
func (t *sourceQueue) spills(ctx context.Context) bool {
	var q struct {
		Type      string
		Arguments json.RawMessage
		Policy    json.RawMessage `json:"effective_policy_definition"`
	}
	source := t.s.sides[there]
	if source.get(ctx, source.path("queues", cmp.Or(t.q.original, t.q.name))+"?disable_stats=true", &q) != nil || q.Type != "classic" {
		return false
	}
	var arguments, policy map[string]any
	_, _ = json.Unmarshal(q.Arguments, &arguments), json.Unmarshal(q.Policy, &policy) // an empty table may be []
	setting := func(name string) (text string, has bool) {
		if text, has = arguments["x-"+name].(string); !has {
			text, has = policy[name].(string)
		}
		return text, has
	}
	overflow, _ := setting("overflow")
	exchange, hasExchange := setting("dead-letter-exchange")
	key, _ := setting("dead-letter-routing-key")
	t.s.mu.Lock()
	v := t.s.views[there]
	t.s.mu.Unlock()
	if overflow != "reject-publish-dlx" || !hasExchange || v == nil || exchange == "" && v.classes[key] == absent || exchange != "" && !v.sources[exchange] {
		return false
	}
	// A queue that is down refuses too. Only its owner can ask about an exclusive one.
	return t.q.original != "" || t.call(&wire.QueueDeclare{Queue: []byte(t.q.name), Passive: true}) == nil
}
