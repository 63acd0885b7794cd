package bridge

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/pump"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// Under reject-publish-dlx the source makes a dead letter of a message that it refuses. That one
// has arrived, as on one broker, and each further try would add a copy. In any doubt the message
// waits as for another full queue, because its publisher has a confirm.

// noteSpilled marks the refused messages whose dead letters have reached a queue.
func (t *sourceQueue) noteSpilled(ctx context.Context, refused []*pump.Delivery) (areAll bool) {
	var q struct {
		Type      string
		Arguments json.RawMessage
		Policy    json.RawMessage `json:"effective_policy_definition"`
	}
	source := t.s.sides[there]
	if t.q.original != "" || source.get(ctx, source.path("queues", t.q.name)+"?disable_stats=true", &q) != nil || q.Type != "classic" {
		return false
	}
	var arguments, policy map[string]any
	_, _ = json.Unmarshal(q.Arguments, &arguments), json.Unmarshal(q.Policy, &policy) // an empty table may be []
	setting := func(name string) any {
		if value, has := arguments["x-"+name]; has {
			return value
		}
		return policy[name]
	}
	exchange, hasExchange := setting("dead-letter-exchange").(string)
	if setting("overflow") != "reject-publish-dlx" || !hasExchange {
		return false
	}
	// A queue that crashes refuses too, so it must be up, and near its limit.
	count, err := remote.Call[*wire.QueueDeclareOk](t.out, &wire.QueueDeclare{Queue: []byte(t.q.name), Passive: true})
	limit, hasLimit := setting("max-length").(float64)
	if err != nil || !(hasLimit && 2*float64(count.MessageCount) >= limit || setting("max-length-bytes") != nil && count.MessageCount > 0) {
		return false
	}
	t.s.mu.Lock()
	v := t.s.views[there]
	t.s.mu.Unlock()
	areAll = true
	for _, m := range refused {
		key, hasKey := setting("dead-letter-routing-key").(string)
		if !hasKey {
			key = string(m.RoutingKey)
		}
		m.IsStored = v != nil && slices.ContainsFunc(v.route(exchange, key, map[string]bool{}), func(name string) bool {
			to := v.queues[name]
			return to != nil && name != t.q.name && !bytes.Contains(to.Arguments, []byte("reject-publish"))
		})
		areAll = areAll && m.IsStored
	}
	return areAll
}

// route returns queues that surely get a message. It knows only the types that route by the key.
func (v *view) route(exchange, key string, seen map[string]bool) (queues []string) {
	if exchange == "" {
		return []string{key}
	}
	var arguments struct {
		Alternate *string `json:"alternate-exchange"`
	}
	kind := strings.TrimPrefix(exchange, "amq.")
	if x := v.objects[exchangeItem(exchange)].exchange; x != nil {
		kind = x.Type
		_ = json.Unmarshal(x.Arguments, &arguments) // an empty table may be []
	}
	if seen[exchange] || kind != "direct" && kind != "fanout" && kind != "topic" {
		return nil
	}
	seen[exchange] = true
	isRouted := false
	for _, b := range v.bindings {
		if b.Source != exchange || kind != "fanout" && b.Key != key && (kind != "topic" || !matchesTopic(b.Key, key)) {
			continue
		}
		isRouted = true
		if b.DestinationType == "exchange" {
			queues = append(queues, v.route(b.Destination, key, seen)...)
		} else {
			queues = append(queues, b.Destination)
		}
	}
	if !isRouted && arguments.Alternate != nil {
		return v.route(*arguments.Alternate, key, seen)
	}
	return queues
}

func matchesTopic(pattern, key string) bool {
	words := strings.Split(key, ".")
	if key == "" {
		words = nil
	}
	reached := make([]bool, len(words)+1) // how many words the pattern so far can have taken
	reached[0] = true
	for part := range strings.SplitSeq(pattern, ".") {
		next := make([]bool, len(reached))
		for i := range next {
			if part == "#" {
				next[i] = reached[i] || i > 0 && next[i-1]
			} else {
				next[i] = i > 0 && reached[i-1] && (part == "*" || part == words[i-1])
			}
		}
		reached = next
	}
	return reached[len(words)]
}
