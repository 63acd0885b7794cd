package exchange

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/internal/expression"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A pairing records that an exchange and some topics should get each other's messages. Routing
// ignores it, and sees only ordinary bindings and settings (docs/internals/cutover.md#pairings).
// This file stores pairings and lists their topics.

const (
	pairingPrefix   = "r/p/"
	pairedPrefix    = "r/t/"
	unpairedPrefix  = "r/u/"
	pairingStampKey = "r/w"

	perKey, perExchange = "key", "exchange"

	pairedMax = eventtopic.PairedMax
)

// Pairing says which topics belong to an exchange, and how new ones are created.
type Pairing struct {
	Exchange string `json:"exchange"`
	TopicPer string `json:"topic_per"` // "key" or "exchange"
	// Match is a regular expression for the names of further topics, including later ones.
	Match      string            `json:"match,omitempty"`
	Partitions int               `json:"partitions,omitempty"` // 0: the default
	Settings   map[string]string `json:"settings,omitempty"`
	// Wildcards has the binding key of each topic that stands for a wildcard. In a PairRequest, any
	// non-nil map requests such topics.
	Wildcards map[string]string `json:"wildcards,omitempty"`
}

// PairingError says why an exchange cannot be paired or unpaired.
type PairingError struct{ Exchange, Reason string }

func (e *PairingError) Error() string { return fmt.Sprintf("exchange %q %s", e.Exchange, e.Reason) }

// pairing is stored as JSON. It is immutable once it is in a pairingSet.
type pairing struct {
	Pairing
	Type    Type             `json:"type"`              // the type by which the exchange matched when it was paired
	Creator *access.Identity `json:"creator,omitempty"` // nil: the broker itself
	// Retired means that the exchange had no queues when it was last deleted.
	Retired bool `json:"retired,omitempty"`

	namespace string
	raw       []byte
	matches   func(string) bool // nil without Match
}

// pairingSet holds all pairings by namespace and exchange. It is at least as new as its stamp.
type pairingSet struct {
	stamp []byte
	in    map[string]map[string]*pairing
}

func (s *pairingSet) unchanged() logstore.Condition {
	return logstore.KeyUnchanged(pairingStampKey, s.stamp)
}

func namespaced(prefix, namespace string) string {
	return prefix + string([]byte{byte(len(namespace))}) + namespace
}

func pairedKey(namespace string, id topic.ID) string {
	return namespaced(pairedPrefix, namespace) + idText(id)
}

func (p *pairing) key() string { return namespaced(pairingPrefix, p.namespace) + p.Exchange }

func (p *pairing) compile() (err error) {
	if p.Match != "" {
		p.matches, err = expression.Bounded(p.Match)
	}
	return err
}

// currentPairings decodes only the pairings that have changed since the last call.
func (r *Router) currentPairings() *pairingSet {
	stamp, _ := r.store.Get(pairingStampKey)
	old := cmp.Or(r.pairings.Load(), &pairingSet{})
	if bytes.Equal(old.stamp, stamp) {
		return old
	}
	all := &pairingSet{stamp, map[string]map[string]*pairing{}}
	r.store.Scan(pairingPrefix, func(key string, raw []byte) bool {
		rest := key[len(pairingPrefix):]
		namespace, name := rest[1:1+int(rest[0])], rest[1+int(rest[0]):]
		p := old.in[namespace][name]
		if p == nil || !bytes.Equal(p.raw, raw) {
			p = &pairing{namespace: namespace, raw: raw}
			if err := cmp.Or(json.Unmarshal(raw, p), p.compile()); err != nil {
				r.log.Warnf("the pairing of exchange %q in vhost %q is unreadable; pair it again: %v", name, namespace, err)
				return true
			}
			p.Exchange = name // JSON cannot hold every name
		}
		if all.in[namespace] == nil {
			all.in[namespace] = map[string]*pairing{}
		}
		all.in[namespace][name] = p
		return true
	})
	r.pairings.Store(all)
	return all
}

// claims reports whether the pairing covers a topic by its name alone.
func (p *pairing) claims(name string) bool {
	return p.TopicPer == perExchange && name == p.Exchange || p.matches != nil && p.matches(name)
}

func (s *pairingSet) claiming(namespace, name string) (all []*pairing) {
	for _, p := range s.in[namespace] {
		if p.claims(name) {
			all = append(all, p)
		}
	}
	return all
}

func (p *pairing) binding(name string) Binding {
	b := Binding{Namespace: p.namespace, Source: p.Exchange, Destination: name, Key: cmp.Or(p.Wildcards[name], name)}
	if p.TopicPer == perExchange {
		b.Key = string(anyKey)
	}
	return b
}

func (p *pairing) bindingKey(x *exchange, name string, id topic.ID) string {
	return bindingKey(x.id, idText(id), new(p.binding(name)))
}

// configFor returns the settings of a paired topic. The topic's own settings win.
func (p *pairing) configFor(name string, own map[string]string) map[string]string {
	config := map[string]string{topic.ConfigRouteExchange: p.Exchange, topic.ConfigRouteKey: "topic"}
	maps.Copy(config, p.Settings)
	if p.Wildcards[name] != "" && !strings.HasPrefix(config[topic.ConfigRouteKey], "header:") {
		config[topic.ConfigRouteKey] = "key" // the topic's name is not a routing key
	}
	maps.Copy(config, own)
	return config
}

// whyUnfit says why a topic cannot be paired, or returns "".
func (p *pairing) whyUnfit(t *topic.Topic) string {
	switch {
	case t.IsDeclared():
		return "is a queue"
	case t.IsReadOnly() || t.Hidden:
		return "is internal to the broker"
	case t.IsMQTT():
		return "is an MQTT topic"
	case t.Importing:
		return "is being imported"
	case t.Captures():
		return "is a capture topic"
	case t.Compacts():
		return "is compacted"
	case p.TopicPer == perKey && !keyPattern(t.Name).isLiteral():
		return "has a wildcard in its name"
	case t.IsRouted() && !p.routes(t):
		return fmt.Sprintf("routes to exchange %q", t.Config[topic.ConfigRouteExchange])
	}
	return ""
}

func (p *pairing) routes(t *topic.Topic) bool {
	return t.Config[topic.ConfigRouteExchange] == p.Exchange
}

// PairedWith returns the exchange with which a topic is paired, or "".
func (r *Router) PairedWith(t *topic.Topic) string {
	name, _ := r.store.Get(pairedKey(t.Namespace, t.ID))
	return string(name)
}

// Pairings returns the pairings of a namespace, by exchange. The caller must not change them.
func (r *Router) Pairings(namespace string) (all []Pairing) {
	byName := r.currentPairings().in[namespace]
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name].Pairing)
	}
	return all
}

// PairedTopics returns the topics that are paired with an exchange, by name.
func (r *Router) PairedTopics(namespace, exchange string) (all []*topic.Topic) {
	prefix := namespaced(pairedPrefix, namespace)
	r.store.Scan(prefix, func(key string, name []byte) bool {
		if string(name) == exchange {
			// A key outlives its topic if the deletion raced with the pairing.
			if t, err := r.topics.FindID(topic.ID([]byte(key[len(prefix):]))); err == nil {
				all = append(all, t)
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b *topic.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (r *Router) deletePairings(ctx context.Context, namespace string, only logstore.Condition) error {
	var ops []logstore.Op
	for _, prefix := range []string{pairingPrefix, pairedPrefix, unpairedPrefix, deletedPrefix} {
		r.store.Scan(namespaced(prefix, namespace), func(key string, _ []byte) bool {
			ops = append(ops, logstore.Remove(key))
			return true
		})
	}
	for chunk := range slices.Chunk(ops, removedAtOnce) {
		txn := logstore.Txn{If: []logstore.Condition{only}, Do: append(chunk, r.restamp(pairingStampKey)), FreesSpace: true}
		if err := r.commit(ctx, txn); err != nil {
			return err
		}
	}
	return nil
}
