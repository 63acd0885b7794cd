package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	policykeys "github.com/polylog-broker/polylog/viewlayer/policy"
)

// Equal definitions can have different effects. RabbitMQ's versions differ in which policies a
// queue type accepts, and a queue can be older than its vhost's default type.

// policyLag is how long RabbitMQ's statistics may show a queue's previous policy.
const policyLag = 15 * time.Second

const effectiveQuery = "?columns=name,vhost,type,exclusive,effective_policy_definition"

// effectiveState avoids reading all queues' statistics while nothing changes.
type effectiveState struct {
	checksum uint32    // checksum of the source's queues and of both brokers' policies
	until    time.Time // the comparison is repeated until this time
}

// compareEffective returns, by vhost and queue, why the brokers' effective policies differ.
func (a *accessFollower) compareEffective(ctx context.Context, file definitions, n *nodeRules, rules []*rule) (map[string]map[string]string, error) {
	matchers, checksum := map[string][]func(string) bool{}, crc32.ChecksumIEEE(file["queues"])
	for _, r := range slices.AppendSeq(slices.Clone(rules), maps.Values(n.rules)) {
		if r.isPolicy() {
			matchers[r.vhost] = append(matchers[r.vhost], r.matcher())
			checksum += crc32.ChecksumIEEE([]byte(r.value))
		}
	}
	if checksum != a.effective.checksum {
		a.effective = effectiveState{checksum, time.Now().Add(policyLag)}
	}
	if a.cluster == nil || len(matchers) == 0 || a.effective.until.IsZero() {
		return nil, nil
	}
	isFinal := time.Now().After(a.effective.until)
	var there, allHere []queueFacts
	if err := cmp.Or(a.askOnce(ctx, "queues"+effectiveQuery, &there), a.Get(ctx, "/api/queues"+effectiveQuery, &allHere)); err != nil {
		return nil, err
	}
	reasons, here := map[string]map[string]string{}, byName(allHere)
	for _, f := range there {
		isMatched := slices.ContainsFunc(matchers[f.Vhost], func(matches func(string) bool) bool { return matches(f.Name) })
		if !isMatched || f.Exclusive || isOfClient(f.Name) || sidebyside.IsOwn(f.Name) || !a.Queues.Matches(f.Name) || !a.Vhosts.Matches(f.Vhost) {
			continue
		}
		if reason := a.effectiveBlocker(f, here[[2]string{f.Vhost, f.Name}]); reason != "" {
			if reasons[f.Vhost] == nil {
				reasons[f.Vhost] = map[string]string{}
			}
			reasons[f.Vhost][f.Name] = reason
		}
	}
	if isFinal && len(reasons) == 0 {
		a.effective.until = time.Time{}
	}
	return reasons, nil
}

func (r *RabbitMQ) effectiveBlocker(there, here queueFacts) string {
	switch isOld := r.source.readBy() == ReadBy091; {
	case there.Policy != nil && here.Name != "":
	case !isOld: // Polylog chooses policies by RabbitMQ 4's rules, so it need not wait for statistics
		return ""
	case r.source.HasNoStatistics:
		r.WarnOnce("the source's statistics are off, so the queues' effective policies are NOT compared; " +
			"check them with `rabbitmqctl list_queues name effective_policy_definition`")
		return ""
	default:
		return "a broker has not reported the queue's effective policy yet"
	}
	there.Policy = r.source.enforcedPolicy(there)
	if theirs, mine := there.effectivePolicy(), here.effectivePolicy(); theirs != mine {
		return fmt.Sprintf("its effective policy is %.300s at the source and %.300s at Polylog; "+
			"give it a policy with a higher priority and only keys that its type supports on both brokers", theirs, mine)
	}
	return ""
}

// enforcedPolicy returns a source queue's policy without a TTL that has no effect. Quorum queues
// have no TTL before RabbitMQ 3.10, but the API may list one.
func (o *overview) enforcedPolicy(f queueFacts) json.RawMessage {
	var keys map[string]json.RawMessage
	lacksTTL := f.Type == "quorum" && (strings.HasPrefix(o.Version, "3.8.") || strings.HasPrefix(o.Version, "3.9."))
	if !lacksTTL || json.Unmarshal(f.Policy, &keys) != nil {
		return f.Policy
	}
	delete(keys, "message-ttl")
	policy, _ := json.Marshal(keys) // the values were decoded from JSON
	return policy
}

// effectivePolicy returns the keys that affect a queue's messages, in a comparable form.
func (f queueFacts) effectivePolicy() string {
	keys := map[string]any{}
	_ = json.Unmarshal(f.Policy, &keys) // RabbitMQ may write an empty table as []
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		// RabbitMQ 3.8 lists a classic queue's delivery limit, and ignores it.
		if policykeys.IsQueueKey(key) && !policykeys.IsOwnKey(key) && (key != "delivery-limit" || f.Type == "quorum") {
			value, _ := json.Marshal(keys[key]) // the value was decoded from JSON
			pairs = append(pairs, key+"="+strings.Trim(string(value), `"`))
		}
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

// keepClassicTypes sets the type of each queue that is older than its vhost's default type.
// RabbitMQ exports no type for such a queue, so Polylog would apply the default.
func (r *RabbitMQ) keepClassicTypes(file definitions) {
	var vhosts []fields
	_ = json.Unmarshal(file["vhosts"], &vhosts) // an absent section has no entries
	hasDefault := map[string]bool{}
	for _, v := range vhosts {
		if kind := cmp.Or(v.object("metadata").text("default_queue_type"), v.text("default_queue_type")); kind == "quorum" || kind == "stream" {
			hasDefault[v.text("name")] = true
		}
	}
	var queues []map[string]json.RawMessage
	if len(hasDefault) == 0 || json.Unmarshal(file["queues"], &queues) != nil {
		return
	}
	for i, e := range file.entries("queues") {
		if hasDefault[e.Vhost] && queues[i]["type"] == nil && !sidebyside.NamesType(e.Arguments) {
			queues[i]["type"] = json.RawMessage(`"classic"`)
			if string(queues[i]["durable"]) == "true" && !e.AutoDelete && r.Vhosts.Matches(e.Vhost) {
				r.WarnOnce("vhost '%s' has classic queues that are older than its default queue type; they stay classic, "+
					"so clients must declare them with x-queue-type=classic at Polylog", e.Vhost)
			}
		}
	}
	file["queues"], _ = json.Marshal(queues) // the entries are valid JSON
}
