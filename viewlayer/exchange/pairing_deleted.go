package exchange

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A pairing outlives its topics and its exchange. This file records their deletion.

const deletedPrefix = "r/d/"

// deletedTopic is stored as JSON under a paired topic's name, until the topic is paired again.
type deletedTopic struct {
	Exchange []byte `json:"exchange"` // a JSON string cannot hold every name
	// Settings are the Polylog-specific settings that differed from the pairing's. A Kafka tool that
	// recreates the topic does not know them.
	Settings map[string]string `json:"settings,omitempty"`
	// Optional means that the topic's absence is neither reported nor repaired.
	Optional bool `json:"optional,omitempty"`
}

func deletedKey(namespace, name string) string { return namespaced(deletedPrefix, namespace) + name }

// findDeleted returns the zero value unless a paired topic with this name was deleted.
func (r *Router) findDeleted(namespace, name string) (d deletedTopic, unchanged logstore.Condition) {
	key := deletedKey(namespace, name)
	raw, exists := r.store.Get(key)
	if exists && json.Unmarshal(raw, &d) != nil {
		d = deletedTopic{}
	}
	return d, logstore.KeyUnchanged(key, raw)
}

func (r *Router) deletedTopics(namespace string) map[string]map[string]deletedTopic {
	all, prefix := map[string]map[string]deletedTopic{}, namespaced(deletedPrefix, namespace)
	r.store.Scan(prefix, func(key string, raw []byte) bool {
		var d deletedTopic
		if json.Unmarshal(raw, &d) == nil {
			if all[string(d.Exchange)] == nil {
				all[string(d.Exchange)] = map[string]deletedTopic{}
			}
			all[string(d.Exchange)][key[len(prefix):]] = d
		}
		return true
	})
	return all
}

// countPaired includes the deleted topics, which bounds their number too.
func (r *Router) countPaired(namespace string) int {
	return r.store.Count(namespaced(pairedPrefix, namespace)) + r.store.Count(namespaced(deletedPrefix, namespace))
}

// under returns the remembered settings, overridden by those of the new topic.
func (d deletedTopic) under(own map[string]string) map[string]string {
	config := map[string]string{}
	maps.Copy(config, d.Settings)
	maps.Copy(config, own)
	return config
}

// rememberTopic returns the operations that keep a deleted topic's name in its pairing.
func (r *Router) rememberTopic(t *topic.Topic) []logstore.Op {
	all := r.currentPairings()
	p := all.in[t.Namespace][r.PairedWith(t)]
	if p == nil || !p.routes(t) && !t.WarnsOfRoutes() { // the operator has disconnected it
		return nil
	}
	isMatched := p.matches != nil && p.matches(t.Name)
	d := deletedTopic{[]byte(p.Exchange), maps.Clone(t.OwnConfig()), isMatched || !t.WarnsOfRoutes()}
	given := p.configFor(t.Name, nil)
	maps.DeleteFunc(d.Settings, func(name, value string) bool {
		return !topic.IsOwnSetting(name) || name == topic.ConfigRouteExchange || value == given[name]
	})
	if isMatched && len(d.Settings) == 0 && len(all.claiming(t.Namespace, t.Name)) == 1 && !looksLikeRetries(t.Name) {
		return nil // the pattern will pair it again, and short-lived topics must leave nothing behind
	}
	raw, _ := json.Marshal(d) // these types cannot fail
	return []logstore.Op{logstore.Put(deletedKey(t.Namespace, t.Name), raw)}
}

func (p *pairing) forgetTopics(names []string) (ops []logstore.Op) {
	for _, name := range names {
		ops = append(ops, logstore.Remove(deletedKey(p.namespace, name)))
	}
	return ops
}

// deletingExchange records in a pairing whether its deleted exchange had queues. If it had, they
// will probably be bound again, and would miss the records that were accepted until then.
func (r *Router) deletingExchange(txn *logstore.Txn, x *exchange) {
	old := r.currentPairings().in[x.Namespace][x.Name]
	if old == nil {
		return
	}
	stamp, _ := r.usage(x)
	p := *old
	p.Retired = !slices.ContainsFunc(r.BindingsFrom(x.Namespace, x.Name), func(b Binding) bool { return r.leadsToQueues(&b) })
	raw, _ := json.Marshal(&p) // these types cannot fail
	txn.If = append(txn.If, logstore.KeyIs(p.key(), old.raw))
	if p.Retired {
		txn.If = append(txn.If, logstore.KeyUnchanged(stampPrefix+x.id, stamp))
	}
	txn.Do = append(txn.Do, logstore.Put(p.key(), raw), r.restamp(pairingStampKey))
}

// leadsToQueues reports whether a binding's destination is a queue, a stream or an exchange.
func (r *Router) leadsToQueues(b *Binding) bool {
	t := r.destinationOf(b)
	return b.ToExchange || t != nil && t.IsDeclared()
}

// outlivesExchange reports whether a topic accepts records while its route.exchange is missing.
func (r *Router) outlivesExchange(t *topic.Topic) bool {
	p := r.pairingOf(t)
	return p != nil && p.Retired && p.routes(t)
}
