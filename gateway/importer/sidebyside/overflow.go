package sidebyside

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// Under reject-publish-dlx, the source dead-letters a message that it rejects. That message counts
// as delivered, as it would on a single broker, and each retry would add another dead letter. In
// any doubt, the message waits as it would for any full queue, because its publisher has a confirm.

// spill is a rejection that may have created a dead letter.
type spill struct {
	at    time.Time
	ready uint32 // the queue's length just after the rejection
}

// spillPause is how long a message waits for a full queue to get shorter. Its limit may have been
// raised, so the message is then retried anyway.
const spillPause = time.Minute

// checkCapacity keeps a message from adding a dead letter with each retry.
func (t *sourceQueue) checkCapacity() error {
	t.s.mu.Lock()
	last := t.q.lastSpill
	t.s.mu.Unlock()
	if time.Since(last.at) >= spillPause {
		return nil
	}
	ready, err := t.count()
	if err == nil && ready >= last.ready {
		return errNacked
	}
	t.s.mu.Lock()
	t.q.lastSpill = spill{}
	t.s.mu.Unlock()
	return err
}

func (t *sourceQueue) count() (ready uint32, err error) {
	ok, err := amqpclient.Call[*wire.QueueDeclareOk](t.out, &wire.QueueDeclare{Queue: []byte(t.q.name), Passive: true})
	if err != nil {
		return 0, err
	}
	return ok.MessageCount, nil
}

// settings are a queue's arguments and policy at the source.
type settings struct {
	kind              string
	arguments, policy map[string]any
}

func (s settings) get(name string) any {
	if value, has := s.arguments["x-"+name]; has {
		return value
	}
	return s.policy[name]
}

// readSettings reads a queue's settings, and fails if the source does not report its policy.
func (t *sourceQueue) readSettings(ctx context.Context, name string) (s settings, isRead bool) {
	var q struct {
		Type      string
		Arguments json.RawMessage
		Policy    json.RawMessage `json:"effective_policy_definition"`
	}
	source := t.s.sides[there]
	err := source.get(ctx, source.path("queues", name)+"?disable_stats=true", &q)
	if err == nil && q.Policy == nil { // RabbitMQ 3.13 shows the policy only with statistics enabled
		err = source.get(ctx, source.path("queues", name), &q)
	}
	if err != nil || q.Policy == nil {
		return s, false
	}
	s.kind = q.Type
	_, _ = json.Unmarshal(q.Arguments, &s.arguments), json.Unmarshal(q.Policy, &s.policy) // an empty table may be []
	return s, true
}

// takesDeadLetters reports whether a queue is available and rejects nothing, because the source
// does not confirm dead letters. A policy can override an argument, so neither may enable
// rejection.
func (t *sourceQueue) takesDeadLetters(ctx context.Context, name string) bool {
	s, isRead := t.readSettings(ctx, name)
	refuses := func(overflow any) bool { return overflow != nil && overflow != "drop-head" }
	if !isRead || refuses(s.arguments["x-overflow"]) || refuses(s.policy["overflow"]) {
		return false
	}
	ch, err := t.s.declaring[there].Open(ctx, t.s.name) // use a separate channel, because a refusal would close the publishing one
	if err != nil {
		return false
	}
	defer ch.Drop()
	_, err = amqpclient.Call[*wire.QueueDeclareOk](ch, &wire.QueueDeclare{Queue: []byte(name), Passive: true})
	return err == nil
}

// noteSpilled marks the rejected messages whose dead letters have reached a queue.
func (t *sourceQueue) noteSpilled(ctx context.Context, refused []*pump.Delivery) (areAll bool) {
	if t.q.original != "" {
		return false
	}
	own, isRead := t.readSettings(ctx, t.q.name)
	t.s.mu.Lock()
	v, maySpill := t.s.views[there], t.q.spillsRefused || t.q.isUnread
	t.s.mu.Unlock()
	if !isRead && maySpill {
		ready, _ := t.count() // the next publish reports a failure
		t.awaitCapacity(ready)
		return false
	}
	setting := own.get
	exchange, hasExchange := setting("dead-letter-exchange").(string)
	if own.kind != "classic" || setting("overflow") != "reject-publish-dlx" || !hasExchange {
		return false
	}
	// A crashing queue rejects messages too, so check that it is up and near its limit.
	ready, err := t.count()
	limit, hasLimit := setting("max-length").(float64)
	if err != nil || !(hasLimit && 2*float64(ready) >= limit || setting("max-length-bytes") != nil && ready > 0) {
		return false
	}
	areAll = true
	takes := map[string]bool{t.q.name: false}
	for _, m := range refused {
		key, hasKey := setting("dead-letter-routing-key").(string)
		if !hasKey {
			key = string(m.RoutingKey)
		}
		m.IsStored = v != nil && slices.ContainsFunc(v.route(exchange, key, map[string]bool{}), func(name string) bool {
			if _, isKnown := takes[name]; !isKnown {
				takes[name] = t.takesDeadLetters(ctx, name)
			}
			return takes[name]
		})
		areAll = areAll && m.IsStored
	}
	if !areAll {
		t.awaitCapacity(ready)
	}
	return areAll
}

// awaitCapacity makes checkCapacity refuse messages until the queue is shorter.
func (t *sourceQueue) awaitCapacity(ready uint32) {
	if ready > 0 {
		t.s.mu.Lock()
		defer t.s.mu.Unlock()
		t.q.lastSpill = spill{time.Now(), ready}
	}
}

// route returns queues that certainly get a message. It supports only the exchange types that route
// by key.
func (v *view) route(exchange, key string, seen map[string]bool) (queues []string) {
	if exchange == "" {
		return []string{key}
	}
	kind, x := strings.TrimPrefix(exchange, "amq."), v.objects[exchangeItem(exchange)].exchange
	if x != nil {
		kind = x.Type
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
	if alternate := alternateOf(x); !isRouted && alternate != nil {
		return v.route(*alternate, key, seen)
	}
	return queues
}

func matchesTopic(pattern, key string) bool {
	words := strings.Split(key, ".")
	if key == "" {
		words = nil
	}
	reached := make([]bool, len(words)+1) // how many words the pattern so far can have matched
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
