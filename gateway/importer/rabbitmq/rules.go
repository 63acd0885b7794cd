package rabbitmq

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/viewlayer/access"
	policykeys "github.com/polylog-broker/polylog/viewlayer/policy"
)

// ruleKind is a kind of definition that is copied from the source while the brokers are joined.
// Package sidebyside mirrors the queues, exchanges and bindings instead.
type ruleKind struct {
	name, section string
	is            func(fields) bool // selects the section's entries; nil selects all
	// path is an entry's path in the management API, which is used to delete it. $field is replaced by
	// a field's value.
	path string
	// isKept means that the node keeps an entry that the source deletes, because it holds messages.
	isKept bool
	// compared are the fields that must be read back as they were written.
	compared []string
	// limits names the field whose keys are separate rules, each with its own path below the entry's.
	limits string
}

// ruleKinds is in the order of creation. A rule is created and changed by importing its entry, and
// a limit by its path.
var ruleKinds = []*ruleKind{
	{name: "vhost", section: "vhosts", path: "vhosts/$name", isKept: true},
	{name: "user", section: "users", path: "users/$name", compared: []string{"password_hash"}},
	{name: "limit", section: "users", path: "user-limits/$name", limits: "limits"},
	{name: "permission of", section: "permissions", path: "permissions/$vhost/$user", compared: []string{"configure", "write", "read"}},
	{name: "topic permission of", section: "topic_permissions", path: "topic-permissions/$vhost/$user/$exchange", compared: []string{"write", "read"}},
	{name: "policy", section: "policies", path: "policies/$vhost/$name", compared: []string{"pattern", "apply-to", "priority", "definition"}},
	{name: "operator policy", section: "parameters", is: isComponent("operator_policy"), path: "operator-policies/$vhost/$name", compared: []string{"value"}},
	{name: "limit", section: "parameters", is: isComponent("vhost-limits"), path: "vhost-limits/$vhost", limits: "value"},
	{name: "parameter", section: "parameters", path: "parameters/$component/$vhost/$name", isKept: true, is: isPermanentLink},
	{name: "parameter", section: "parameters", path: "parameters/$component/$vhost/$name", is: func(f fields) bool {
		return !isComponent("operator_policy")(f) && !isComponent("vhost-limits")(f) && !isPermanentLink(f)
	}},
	{name: "stream", section: "queues", path: "queues/$vhost/$name", isKept: true, is: func(f fields) bool {
		return f.object("arguments").text("x-queue-type") == "stream"
	}},
}

func isComponent(name string) func(fields) bool {
	return func(f fields) bool { return f.text("component") == name }
}

// fields is an entry of a definitions file.
type fields map[string]any

func (f fields) text(name string) string {
	text, _ := f[name].(string)
	return text
}

func (f fields) object(name string) fields {
	o, _ := f[name].(map[string]any) // RabbitMQ may write an empty object as []
	return o
}

// rule is one entry of a kind, or one limit.
type rule struct {
	*ruleKind
	entry       json.RawMessage
	fields      fields
	limit       string
	at          string // the rule's path
	value       string // a digest of the rule's path and fields
	user, vhost string // the user and the vhost that the rule belongs to; may be empty
}

// rulesOf returns the rules of a file in the order of creation.
func rulesOf(file definitions) (all []*rule) {
	for _, k := range ruleKinds {
		var entries []json.RawMessage
		_ = json.Unmarshal(file[k.section], &entries) // an absent section has no entries
		for _, raw := range entries {
			if k.section != "queues" || bytes.Contains(raw, []byte(`"stream"`)) { // most queues are not streams
				all = append(all, k.rulesOf(raw)...)
			}
		}
	}
	return all
}

func (k *ruleKind) rulesOf(raw json.RawMessage) (all []*rule) {
	r := rule{ruleKind: k, entry: raw, at: "/api"}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if d.Decode(&r.fields) != nil || k.is != nil && !k.is(r.fields) {
		return nil
	}
	for part := range strings.SplitSeq(k.path, "/") {
		if field, is := strings.CutPrefix(part, "$"); is {
			part = url.PathEscape(r.fields.text(field))
		}
		r.at += "/" + part
	}
	switch r.user, r.vhost = r.fields.text("user"), r.fields.text("vhost"); k.section {
	case "users":
		r.user = r.fields.text("name")
	case "vhosts":
		r.vhost = r.fields.text("name")
	}
	if k.limits == "" {
		delete(r.fields, "limits")
		text, _ := json.Marshal(r.fields) // the values were decoded from JSON
		r.value = r.at + string(text)
		maps.DeleteFunc(r.policy().object("definition"), func(key string, _ any) bool { return policykeys.IsOwnKey(key) })
		return []*rule{&r}
	}
	limits := r.fields.object(k.limits)
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		l := r
		l.limit, l.at, l.fields = key, r.at+"/"+url.PathEscape(key), fields{"value": limits[key]}
		l.value = fmt.Sprint(l.at, "=", limits[key])
		all = append(all, &l)
	}
	return all
}

func byPath(rules []*rule) map[string]*rule {
	all := make(map[string]*rule, len(rules))
	for _, r := range rules {
		all[r.at] = r
	}
	return all
}

// id names the rule without its kind.
func (r *rule) id() string {
	if r.limit != "" {
		return limit{r.limit, r.user, r.vhost}.String()
	}
	f := r.fields
	return identity{Vhost: f.text("vhost"), Name: f.text("name"), User: f.text("user"), Exchange: f.text("exchange")}.String()
}

func (r *rule) String() string { return r.name + " " + r.id() }

// isLike compares two rules. Like the node, it treats a number and its string form as equal.
func (r *rule) isLike(other *rule) bool {
	if r.limit != "" {
		return r.value == other.value
	}
	text := func(v any) string { return strings.ReplaceAll(fmt.Sprint(v), "map[]", "[]") }
	return !slices.ContainsFunc(r.compared, func(name string) bool { return text(r.fields[name]) != text(other.fields[name]) })
}

// ignorePriorities is the policy key that makes Polylog behave like an older RabbitMQ.
const ignorePriorities = "ignore-priorities"

// affectedQueues is like matcher, for a policy that exists only at Polylog. If it has only
// Polylog's own keys, it matters only where it overrides a policy of the source.
func (r *rule) affectedQueues(source []*rule) func(queue string) bool {
	matches := r.matcher()
	if len(r.policy().object("definition")) > 0 {
		return matches
	}
	var displaced []func(string) bool
	for _, other := range source {
		if other.ruleKind == r.ruleKind && other.vhost == r.vhost && other.priority() <= r.priority() {
			displaced = append(displaced, other.matcher())
		}
	}
	return func(queue string) bool {
		return matches(queue) && slices.ContainsFunc(displaced, func(too func(string) bool) bool { return too(queue) })
	}
}

func (r *rule) priority() int64 {
	number, _ := r.policy()["priority"].(json.Number)
	n, _ := number.Int64() // the default is 0
	return n
}

func (r *rule) isPolicy() bool { return strings.HasSuffix(r.name, "policy") }

// policy returns the fields of a policy. The rule may be nil, or of another kind.
func (r *rule) policy() fields {
	if r == nil {
		return nil
	}
	if r.fields["value"] != nil {
		return r.fields.object("value")
	}
	return r.fields
}

// feeds returns where a policy sends unroutable messages and dead letters.
func (r *rule) feeds() (ends []sidebyside.End) {
	definition := r.policy().object("definition")
	for _, key := range []string{"alternate-exchange", "dead-letter-exchange"} {
		if name := definition.text(key); name != "" {
			ends = append(ends, sidebyside.End{Kind: "exchange", Name: name})
		}
	}
	if key := definition.text("dead-letter-routing-key"); key != "" && definition.text("dead-letter-exchange") == "" {
		ends = append(ends, sidebyside.End{Kind: "queue", Name: key})
	}
	return ends
}

// compilePolicyPattern compiles a policy's pattern. An empty pattern matches every name, unlike in
// a permission.
func compilePolicyPattern(pattern string) (func(string) (bool, error), error) {
	return access.CompilePattern(cmp.Or(pattern, ".*"))
}

// matcher returns a predicate for the queues to which a policy may apply.
func (r *rule) matcher() func(queue string) bool {
	policy := r.policy()
	matches, err := compilePolicyPattern(policy.text("pattern"))
	return func(queue string) bool {
		if policy["pattern"] == nil || policy.text("apply-to") == "exchanges" {
			return false
		}
		if err != nil {
			return true
		}
		is, err := matches(queue)
		return is || err != nil
	}
}

// forbidder returns a predicate for the queues whose messages cannot be forwarded for lack of a
// permission.
func (r *rule) forbidder() func(queue string) bool {
	allower := func(kind string) func(string) bool {
		matches, err := access.CompilePattern(cmp.Or(r.fields.text(kind), "^$"))
		return func(name string) bool {
			if err != nil { // only the source can evaluate this pattern
				return true
			}
			is, err := matches(name)
			return is || err != nil
		}
	}
	reads, writes := allower("read"), allower("write")
	return func(queue string) bool { return !reads(queue) || !writes("amq.default") }
}

func userPath(name string) string  { return "/api/users/" + url.PathEscape(name) }
func vhostPath(name string) string { return "/api/vhosts/" + url.PathEscape(name) }
