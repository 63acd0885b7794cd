package polylog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Grants holds what gives or denies access apart from permissions and topic permissions.
type Grants struct {
	ACLs      []ACL       `json:"acls"`
	MQTTRules []MQTTGrant `json:"mqtt_rules"`
}

// ACL has a topic's own name in place of Kafka's, unless it is a prefix.
type ACL struct {
	access.ACL
	Revocable bool `json:"revocable,omitempty"` // it is a write right or a read right
}

func describeACL(a access.ACL) ACL {
	isRight := a.Kind == access.KindTopic && a.Operation == access.OperationWrite ||
		(a.Kind == access.KindTopic || a.Kind == access.KindGroup) && a.Operation == access.OperationRead
	isExact := !a.Prefixed && a.Name != access.Everyone
	if name, err := topic.FromKafkaName(a.Name); err == nil && isExact && a.Kind == access.KindTopic {
		a.Name = name
	}
	return ACL{a, isRight && isExact && !a.Deny && a.Host == access.Everyone && a.Principal != access.Everyone}
}

type MQTTGrant struct {
	Vhost     string `json:"vhost"`
	Principal string `json:"principal"`
	access.MQTTRule
}

// listGrants lists the grants of all principals, or those that apply to one user.
func listGrants(p *httpcall.Parameters) action {
	user := p.Text("user")
	applies := func(principal string) bool { return user == "" || principal == user || principal == access.Everyone }
	return func(c *call) (any, error) {
		all := Grants{[]ACL{}, []MQTTGrant{}}
		for _, v := range c.Table.Vhosts() {
			for _, a := range c.Table.ACLs(v.Name, func(a access.ACL) bool { return applies(a.Principal) }) {
				all.ACLs = append(all.ACLs, describeACL(a))
			}
			rules := c.Table.MQTTACL(v.Name)
			for _, principal := range slices.DeleteFunc(slices.Sorted(maps.Keys(rules)), func(name string) bool { return !applies(name) }) {
				for _, rule := range rules[principal] {
					all.MQTTRules = append(all.MQTTRules, MQTTGrant{v.Name, principal, rule})
				}
			}
		}
		slices.SortStableFunc(all.ACLs, func(a, b ACL) int {
			return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Operation, b.Operation))
		})
		return all, nil
	}
}

// matchesShown bounds the names of one kind in the response of listMatches.
const matchesShown = 10

// Matches counts the names of one kind that a permission's pattern matches.
type Matches struct {
	Count int      `json:"count"`
	Names []string `json:"names"`
}

// listMatches tries a pattern on a vhost's names, or on the binding keys of one exchange.
func listMatches(p *httpcall.Parameters) action {
	pattern, exchange, user := p.MaybeEmpty("pattern"), p.Text("exchange"), p.Text("user")
	return func(c *call) (any, error) {
		names, err := c.namesByKind()
		if exchange != "" {
			names = map[string][]string{"keys": preview.BindingKeys(c.Call, c.Vhost, exchange)}
			pattern, _ = access.TopicPermission{User: user, Vhost: c.Vhost, Exchange: exchange, Write: pattern}.Patterns()
		}
		isMatch, wrong := access.CompilePattern(pattern)
		if wrong = cmp.Or(access.CheckPatterns(pattern), wrong); wrong != nil {
			return nil, api.BadRequest("%v", wrong)
		}
		all := map[string]Matches{}
		for kind, some := range names {
			some = slices.DeleteFunc(some, func(name string) bool {
				matches, _ := isMatch(name) // a pattern that times out allows nothing
				return !matches
			})
			all[kind] = Matches{len(some), api.OrEmpty(some[:min(len(some), matchesShown)])}
		}
		return all, err
	}
}

// namesByKind returns the names that permissions apply to. The default exchange is the first of
// the exchanges, and the other built-in ones are the last.
func (c *call) namesByKind() (map[string][]string, error) {
	names := map[string][]string{"queues": nil, "topics": nil, "groups": nil, "exchanges": {access.DefaultExchange}}
	topics, err := c.topics(false)
	for _, t := range topics {
		kind := "topics"
		if t.IsQueue() {
			kind = "queues"
		}
		names[kind] = append(names[kind], t.Name)
	}
	var builtIn []string
	for _, x := range c.Router.Exchanges(c.Vhost) {
		if strings.HasPrefix(x.Name, "amq.") {
			builtIn = append(builtIn, x.Name)
		} else if x.Name != "" {
			names["exchanges"] = append(names["exchanges"], x.Name)
		}
	}
	names["exchanges"] = append(names["exchanges"], builtIn...)
	groups, groupsErr := c.groups()
	for _, g := range groups {
		names["groups"] = append(names["groups"], g.Name)
	}
	return names, cmp.Or(err, groupsErr)
}
