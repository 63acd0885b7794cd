package links

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// upstream parses a RabbitMQ federation upstream. The source's queue and exchange are nil or empty
// if they have the same names as the federated ones.
func (d definition) upstream(vhost string) plan {
	p := plan{limit: noLimit, to: end{uris: []uri{{scheme: "amqp", vhost: vhost}}, isPredeclared: true}}
	p.from = end{uris: readURIs(d.Fields, d.key("uri"), "amqp", vhost), queue: orEmpty(d.name("queue")), exchange: d.name("exchange")}
	d.readPace(&p)
	p.consumerTag = orEmpty(d.name("consumer-tag"))
	p.trustsUserID = d.Flag(d.key("trust-user-id"), false)
	p.keepsUpstream = d.Text(d.key("resource-cleanup-mode")) == "never"
	if d.number(d.key("max-hops"), math.MaxInt32) > 1 {
		d.Refuse("max-hops", "must be 1: federation supports only one hop, so define an upstream for every other broker")
	}
	var b message.TableBuilder
	for _, name := range []string{"expires", "message-ttl"} {
		if d.Has(d.key(name)) {
			b.Int64("x-"+name, int64(d.number(name, 1<<62)))
		}
	}
	b.Text("x-internal-purpose", "federation")
	if kind := d.Text(d.key("queue-type")); kind == "classic" || kind == "quorum" {
		b.Text("x-queue-type", kind)
	} else if kind != "" {
		d.Refuse("queue-type", "must be classic or quorum")
	}
	p.from.arguments, _ = b.Table() // the table is well formed
	// These keys are ignored, because they tune behaviour that is fixed in this broker.
	d.key("bind-nowait", "channel-use-mode", "ha-policy")
	return p
}

// member is an entry of an upstream set: the name of an upstream, and keys that override the
// upstream's.
type member = map[string]json.RawMessage

func parseSet(value json.RawMessage) (members []member, err error) {
	if json.Unmarshal(value, &members) != nil || slices.ContainsFunc(members, func(m member) bool { return nameOf(m) == "" }) {
		return nil, api.BadRequest(`'value' must be a list of objects like {"upstream": NAME}`)
	}
	for _, m := range members {
		if m["uri"] != nil || m["trust-user-id"] != nil { // a link has the permissions of the upstream's creator
			return nil, api.BadRequest("an upstream set cannot override the upstream's 'uri' or 'trust-user-id'")
		}
	}
	return members, nil
}

func nameOf(m member) (name string) {
	_ = json.Unmarshal(m["upstream"], &name) // anything else names no upstream
	return name
}

// federator derives a vhost's federation links from its policies and upstreams.
type federator struct {
	upstreams []*link
	sets      map[string][]member
	chosen    map[string][]*link // keyed by the policy's definition
	used      map[string]bool
	all       []*link
}

// federate returns a link for each federated queue and exchange and each of its upstreams. An
// upstream that nothing uses gets one placeholder link.
func federate(b *api.Broker, upstreams []*link, sets []policy.Parameter, policies *policy.Set) []*link {
	if len(upstreams) == 0 {
		return nil
	}
	vhost := upstreams[0].Vhost
	f := federator{upstreams: upstreams, sets: map[string][]member{}, chosen: map[string][]*link{}, used: map[string]bool{}}
	for _, set := range sets {
		f.sets[set.Name], _ = parseSet(set.Value) // an invalid set has no members
	}
	ofExchanges, ofQueues := policies != nil, policies != nil
	applied := func(stored policy.Applied, kind policy.Kind, name string) policy.Applied {
		if policies != nil {
			return policies.Match(kind, name)
		}
		return stored
	}
	for _, p := range b.Policies().List(vhost, false) {
		if len(f.choose(p.Definition)) > 0 {
			ofExchanges, ofQueues = ofExchanges || p.ApplyTo == "all" || p.ApplyTo == "exchanges", ofQueues || p.ApplyTo != "exchanges"
		}
	}
	if ofExchanges {
		for _, x := range b.Router.Exchanges(vhost) {
			if x.Name != "" && !x.Internal {
				f.add(FederatedExchange, x.Name, applied(b.Router.AppliedTo(vhost, x.Name), policy.Exchange, x.Name))
			}
		}
	}
	if ofQueues {
		topics, _ := b.Topics.List(vhost) // after an error, the next scan finds the topics
		for _, t := range topics {
			if t.IsQueue() && !t.IsReadOnly() && t.Owner == "" && !strings.HasPrefix(t.Name, federationPrefix) {
				f.add(FederatedQueue, t.Name, applied(queue.AppliedTo(t), queue.KindOf(t), t.Name))
			}
		}
	}
	for _, u := range upstreams {
		if !f.used[u.Name] {
			f.all = append(f.all, u)
		}
	}
	return f.all
}

func (f *federator) add(kind, name string, applied policy.Applied) {
	for _, u := range f.choose(applied.Effective()) {
		l := *u
		l.kind, l.object, f.used[u.Name] = kind, name, true
		if kind == FederatedQueue {
			l.from.queue, l.from.exchange, l.to.queue = cmp.Or(l.from.queue, name), nil, name
		} else {
			l.from.queue, l.from.exchange, l.to.exchange = "", new(cmp.Or(orEmpty(l.from.exchange), name)), &name
		}
		f.all = append(f.all, &l)
	}
}

func textIn(t message.Table, name string) string {
	v, _ := t.Get(name)
	text, _ := v.Text()
	return string(text)
}

// choose returns the upstreams that a policy names.
func (f *federator) choose(definition message.Table) (chosen []*link) {
	if known, is := f.chosen[string(definition.Bytes())]; is {
		return known
	}
	name, set := textIn(definition, "federation-upstream"), textIn(definition, "federation-upstream-set")
	var pattern *regexp.Regexp
	if text := textIn(definition, "federation-upstream-pattern"); text != "" {
		pattern, _ = regexp.Compile(text) // an invalid pattern matches nothing, and its upstreams are shown as unused
	}
	for _, u := range f.upstreams {
		if u.Name == name || set == "all" || pattern != nil && pattern.MatchString(u.Name) {
			chosen = append(chosen, u)
			continue
		}
		for _, m := range f.sets[set] {
			if nameOf(m) == u.Name {
				chosen = append(chosen, u.asMember(m))
			}
		}
	}
	f.chosen[string(definition.Bytes())] = chosen
	return chosen
}

// asMember returns the upstream with the keys that a set gives it.
func (l *link) asMember(m member) *link {
	var merged member
	if len(m) == 1 || json.Unmarshal(l.Value, &merged) != nil || merged == nil {
		return l
	}
	maps.Copy(merged, m)
	changed := *l
	changed.Value, _ = json.Marshal(merged) // its parts are valid JSON
	changed.plan, _, changed.err = parse(changed.Parameter)
	changed.member = orEmpty(changed.from.exchange) + "\x00" + changed.from.queue
	if own := orEmpty(l.from.exchange); own != "" && own != orEmpty(changed.from.exchange) || l.from.queue != "" && l.from.queue != changed.from.queue {
		changed.err = errors.New("an upstream set cannot override the upstream's queue or exchange")
	}
	return &changed
}

// WarnOfPolicy returns a warning if a policy federates from no upstream that exists, or "".
func WarnOfPolicy(b *api.Broker, p policy.Policy) string {
	f := federator{sets: map[string][]member{}, chosen: map[string][]*link{}}
	for _, parameter := range b.Policies().Parameters(p.Vhost) {
		switch parameter.Component {
		case Upstream:
			f.upstreams = append(f.upstreams, &link{Parameter: parameter})
		case UpstreamSet:
			f.sets[parameter.Name], _ = parseSet(parameter.Value) // an invalid set has no members
		}
	}
	if !Federates(p) || len(f.choose(p.Definition)) > 0 {
		return ""
	}
	return "the policy matches no federation upstream in its vhost, so no messages are federated until you add one"
}

// Federates reports whether a policy has a federation key.
func Federates(p policy.Policy) bool {
	for it := p.Definition.Fields(); it.Next(); {
		if strings.HasPrefix(string(it.Field().Name), Upstream) {
			return true
		}
	}
	return false
}
