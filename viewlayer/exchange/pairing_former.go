package exchange

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An unpaired topic remembers its pairing. Its name then says nothing about other exchanges, and
// publishers that have not switched yet can be found.

const formerVersion, originsVersion = 1, 2

// formerPairing is stored under unpairedKey: a version byte, and the fields in this order.
type formerPairing struct {
	ended    int64 // Unix seconds
	exchange string
	keys     keyPattern // of the topic's binding
	// origins has every topic exchange that the topic was ever paired with, because their records
	// stay. A value of version 1 lacks this list, which then consists of the last pairing.
	origins []access.Origin
}

func unpairedKey(t *topic.Topic) string {
	return namespaced(unpairedPrefix, t.Namespace) + idText(t.ID)
}

func (r *Router) markUnpaired(p *pairing, t *topic.Topic) logstore.Op {
	value := binary.AppendVarint([]byte{formerVersion}, r.topics.Now().Unix())
	value = stored.AppendText(stored.AppendText(value, p.Exchange), p.binding(t.Name).Key)
	if r.store.AllHaveRevision(revision.FormerTypes) {
		former, _ := r.formerPairing(t)
		origins := p.addOrigin(former.origins, t)
		value[0] = originsVersion
		value = binary.AppendUvarint(value, uint64(len(origins)))
		for _, o := range origins {
			value = stored.AppendText(stored.AppendText(value, o.Exchange), o.Key)
		}
	}
	return logstore.Put(unpairedKey(t), value)
}

func (r *Router) formerPairing(t *topic.Topic) (_ formerPairing, found bool) {
	key := unpairedKey(t)
	value, found := r.store.Get(key)
	if !found {
		return formerPairing{}, false
	}
	in := stored.Read(key, value, originsVersion)
	former := formerPairing{ended: in.Varint(), exchange: in.Text(), keys: keyPattern(in.Text())}
	if in.Version < originsVersion {
		former.origins = []access.Origin{{Exchange: former.exchange, Key: string(former.keys)}}
		return former, in.End() == nil
	}
	for n := in.Uvarint(); n > 0 && in.OK(); n-- {
		former.origins = append(former.origins, access.Origin{Exchange: in.Text(), Key: in.Text()})
	}
	return former, in.End() == nil
}

// MissingSinceUnpaired returns the topics that lack messages which this node's clients have
// published after a time, because the topic was unpaired. The values are the former exchanges.
func (r *Router) MissingSinceUnpaired(after time.Time) map[*topic.Topic]string {
	if key, _, _ := r.store.Seek(unpairedPrefix); !strings.HasPrefix(key, unpairedPrefix) {
		return nil
	}
	publishes := map[string]map[string][]RecentPublish{} // by vhost and exchange
	for _, p := range r.publishes.Own("") {
		if p.Last > after.Unix() {
			if publishes[p.Vhost] == nil {
				publishes[p.Vhost] = map[string][]RecentPublish{}
			}
			publishes[p.Vhost][p.Exchange] = append(publishes[p.Vhost][p.Exchange], p)
		}
	}
	c, missing := r.newProducerCheck(), map[*topic.Topic]string{}
	for vhost, byExchange := range publishes {
		all, _ := r.topics.List(vhost) // every request that lists topics reports the error
		for _, t := range all {
			former, found := r.formerPairing(t)
			misses := func(p RecentPublish) bool { return p.Last > former.ended && c.usedToReach(p, t, former.keys) }
			if found && t.WarnsOfRoutes() && r.PairedWith(t) != former.exchange && slices.ContainsFunc(byExchange[former.exchange], misses) {
				missing[t] = former.exchange
			}
		}
	}
	return missing
}

// usedToReach reports whether a publish matches a topic's former binding, and no longer reaches it.
func (c *producerCheck) usedToReach(p RecentPublish, t *topic.Topic, keys keyPattern) bool {
	if p.Omitted { // its key is unknown, and probably one of the many that a wildcard matches
		return !keys.isLiteral() && len(c.r.BindingsTo(t)) == 0
	}
	return keys.overlaps(keyPattern(p.Key)) && !includes(c.destinations(p.Vhost, p.Exchange, p.Key), t)
}
