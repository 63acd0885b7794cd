// Package preview finds the messages, the links and the access that a change would take away. The
// web UI and the commands only show its results, through api.Call.Confirm.
//
// A preview runs the broker's own rules on a copy of the policies or of the access table. It
// describes one moment, and takes no lock against concurrent changes.
package preview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Policies returns the effects of storing some policies of a vhost, and of deleting others.
func Policies(c *api.Call, vhost string, put, deleted []policy.Policy) (effects []api.Effect, _ error) {
	type id struct {
		name       string
		isOperator bool
	}
	isPut, isReplaced := map[id]bool{}, map[id]bool{}
	var all []policy.Policy
	for _, p := range slices.Backward(put) { // a file may name a policy twice
		if key := (id{p.Name, p.Operator}); !isPut[key] {
			all, isPut[key], isReplaced[key] = append(all, p), true, true
		}
	}
	for _, p := range deleted {
		isReplaced[id{p.Name, p.Operator}] = true
	}
	for _, p := range slices.Concat(c.Policies().List(vhost, false), c.Policies().List(vhost, true)) {
		if !isReplaced[id{p.Name, p.Operator}] {
			all = append(all, p)
		}
	}
	next := policy.Preview(all)
	losses, err := c.Forecast().Losses(c.Ctx, vhost, next)
	if err != nil {
		return nil, err
	}
	viewer := access.Unrestricted(c.By(), vhost)
	if !c.SeesAll() {
		viewer = c.Table.Principal(c.Caller.Identity, vhost, "")
	}
	arriving := map[*topic.Topic]int64{} // at most so many dead letters
	for _, l := range losses {
		t, kind := l.Topic, queue.KindOf(l.Topic)
		applied := next.Match(kind, t.Name)
		// The request names an effect if its own policies give the queue each key that causes it.
		isNamed := func(keys ...string) bool {
			return !slices.ContainsFunc(keys, func(key string) bool {
				return !slices.ContainsFunc(sourcesOf(key, next, applied, kind, t.Name), func(from policy.Choice) bool {
					return isPut[id{from.Policy, from.Origin == policy.FromOperatorPolicy}]
				})
			})
		}
		found := len(effects)
		if l.Dropped > 0 {
			e := api.Effect{Kind: "dropped", Messages: l.Dropped, Named: isNamed(l.DroppedBy...)}
			what := api.Counted(l.Dropped, "ready message") + causes(l.DroppedBy)
			e.Text = "drops " + what
			if l.DeadLetterExchange != nil {
				e.Kind, e.Text = "dead-lettered", fmt.Sprintf("dead-letters %s to the exchange %q", what, l.DeadLetterExchange)
				for _, to := range deadLetterTargets(c, &l) {
					arriving[to] += l.Dropped
				}
			}
			effects = append(effects, e)
		}
		keys := slices.DeleteFunc(l.Tightened, func(key string) bool { return isNamed(key) || l.Dropped > 0 && slices.Contains(l.DroppedBy, key) })
		if len(keys) > 0 {
			effects = append(effects, api.Effect{Kind: "limited", Text: "gets a lower limit for new messages from another policy" + causes(keys)})
		}
		if l.Deleted.Records > 0 {
			effects = append(effects, deletion(l.Deleted, l.DeletedBy, isNamed(l.DeletedBy...)))
		}
		if l.ExpiresAfter > 0 {
			text := fmt.Sprintf("has no consumers, and is deleted after %v without use (expires)", l.ExpiresAfter)
			effects = append(effects, api.Effect{Kind: "expires", Named: isNamed("expires"), Text: text})
		}
		locate(effects[found:], t, viewer)
	}
	for _, t := range slices.SortedFunc(maps.Keys(arriving), func(a, b *topic.Topic) int { return strings.Compare(a.Name, b.Name) }) {
		freeSpace, err := c.Forecast().FreeSpace(t, next)
		if err != nil {
			return nil, err
		}
		if n := arriving[t] - freeSpace; n > 0 {
			text := fmt.Sprintf("has a length limit, so the dead letters may cost it up to %s", api.Counted(n, "message"))
			effects = append(effects, api.Effect{Kind: "overflow", Messages: n, Text: text})
			locate(effects[len(effects)-1:], t, viewer)
		}
	}
	return append(effects, stops(links.StoppedByPolicies(c.Broker, vhost, next))...), nil
}

// deadLetterTargets returns the queues that a queue's dead letters can reach. Without a dead-letter
// key, each message has its own route, so it returns all queues bound to the exchange.
func deadLetterTargets(c *api.Call, l *queue.Loss) (all []*topic.Topic) {
	vhost := l.Topic.Namespace
	if l.DeadLetterKey != nil {
		e, _ := c.Router.Explain(vhost, &message.Published{Exchange: l.DeadLetterExchange, RoutingKey: l.DeadLetterKey})
		return e.Queues // none if the exchange is missing
	}
	for _, b := range c.Router.BindingsFrom(vhost, string(l.DeadLetterExchange)) {
		if t, err := c.Topics.Find(vhost, b.Destination); err == nil && !b.ToExchange && !slices.Contains(all, t) {
			all = append(all, t)
		}
	}
	return all
}

// sourcesOf returns the policies that decide a key for a topic.
func sourcesOf(key string, set *policy.Set, applied policy.Applied, kind policy.Kind, name string) (all []policy.Choice) {
	keys := []string{key}
	if isRetention := strings.HasPrefix(key, "retention-"); isRetention && kind == policy.Stream {
		keys = append(keys, map[string]string{"retention-ms": "max-age", "retention-bytes": "max-length-bytes"}[key])
	}
	for _, key := range keys {
		ranked := applied.Rank(key, kind, policy.Choice{}.Value)
		all = append(all, ranked[:min(len(ranked), 1)]...)
	}
	caps := set.Caps("max-"+key, kind, name)
	return append(all, caps[:min(len(caps), 1)]...)
}

func causes(keys []string) string {
	if len(keys) == 0 {
		return ""
	}
	return " (" + strings.Join(keys, ", ") + ")"
}

func deletion(n queue.Deletable, by []string, isNamed bool) api.Effect {
	text := "loses " + api.Counted(n.Records, "stored record") + causes(by)
	if n.Unread > 0 {
		text += fmt.Sprintf(", including %d not yet read by a consumer group or MQTT session", n.Unread)
	}
	return api.Effect{Kind: "deleted", Messages: n.Records, Named: isNamed, Text: text}
}

// locate adds a topic to effects whose texts lack their subject.
func locate(effects []api.Effect, t *topic.Topic, viewer *access.Principal) {
	subject, name := fmt.Sprintf("the topic %q", t.Name), t.Name
	if !viewer.May(access.Describe, access.Topic(t)) {
		subject, name = "a queue or topic that you may not see", ""
	} else if t.IsQueue() {
		subject = fmt.Sprintf("the queue %q", t.Name)
	}
	for i := range effects {
		e := &effects[i]
		e.Vhost, e.Name, e.Text = t.Namespace, name, subject+" "+e.Text
	}
}

func stops(all []links.Stop) (effects []api.Effect) {
	for _, s := range all {
		effects = append(effects, api.Effect{Kind: "link", Vhost: s.Vhost, Name: s.Name, Part: s.Part, Text: s.Text})
	}
	return effects
}
