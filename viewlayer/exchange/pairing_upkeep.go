package exchange

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A pairing takes part in the transactions that create its topics and its exchange, so no message
// finds them half-connected. If it cannot, the client's request still succeeds, and PairingProblems
// reports the cause.

// creatorOf returns the current permissions of the user who has made a pairing.
func (r *Router) creatorOf(p *pairing) *access.Principal {
	if p.Creator == nil || r.resume == nil {
		return access.Unrestricted("", p.namespace)
	}
	return r.resume(*p.Creator, p.namespace, "").Assuming()
}

// expiresWithToken reports whether a user's pairings lose their permissions when its token expires.
// An administrator's do not, because an administrator could also create a permanent user.
func expiresWithToken(by *access.Principal) bool {
	return by.Identity().Kind() == access.TokenIdentity && !by.HasTag(access.TagAdministrator)
}

// mayPair is like allowPaired, but neither waits nor logs. It takes the exchange's type from the
// pairing, because the exchange may not exist.
func (p *pairing) mayPair(by *access.Principal, t *topic.Topic) bool {
	if expiresWithToken(by) && by.Err() != nil {
		return false
	}
	return by.May(access.Bind|access.Read, access.Topic(t)) && by.May(access.Read|access.Publish, access.Exchange(p.Exchange)) &&
		(p.Type != Topic || by.MayUseKey(access.Read, p.Exchange, p.binding(t.Name).Key))
}

// whyChanged says why a recreated exchange no longer fits its pairing, or returns "".
func (p *pairing) whyChanged(x *exchange) string {
	switch {
	case x.matches != p.Type:
		return fmt.Sprintf("its type has changed from %s to %s", p.Type, x.matches)
	case x.Internal:
		return "it has become internal"
	}
	return ""
}

// creatingTopic pairs a new topic if it replaces a paired one, or if one pairing covers its name.
func (r *Router) creatingTopic(s *topic.Spec, id topic.ID) (finish func(error)) {
	all := r.currentPairings()
	deleted, unchanged := r.findDeleted(s.Namespace, s.Name)
	s.With.If = append(slices.Clip(s.With.If), all.unchanged(), unchanged)
	p, own := all.in[s.Namespace][string(deleted.Exchange)], deleted.under(s.Config)
	if p == nil {
		p, own = r.pairingFor(all, s), s.Config
	}
	if p != nil && r.pairNew(p, s, own, id) {
		return func(error) { r.Refresh() }
	}
	return func(error) {}
}

// pairingFor returns the pairing that covers a new topic's name, or nil.
func (r *Router) pairingFor(all *pairingSet, s *topic.Spec) *pairing {
	claims := all.claiming(s.Namespace, s.Name)
	if len(claims) != 1 || r.countPaired(s.Namespace) >= pairedMax {
		return nil
	}
	if p := claims[0]; s.Config[topic.ConfigRouteExchange] == p.Exchange || !r.retriesOf(p).expects(s.Name) {
		return p
	}
	return nil
}

// pairNew changes the spec only if it reports true.
func (r *Router) pairNew(p *pairing, s *topic.Spec, own map[string]string, id topic.ID) bool {
	config, err := topic.ParseConfig(p.configFor(s.Name, own))
	if err != nil || r.topics.CheckUpgraded(config) != nil {
		return false
	}
	paired := *s
	paired.Config = config
	if t := paired.Preview(); p.whyUnfit(t) != "" || !p.mayPair(r.creatorOf(p), t) {
		return false
	}
	if s.Implicit != topic.Explicit && p.Partitions > 0 {
		paired.Partitions = p.Partitions
	}
	txn := &paired.With
	txn.Do = append(slices.Clip(txn.Do), p.mark(id), logstore.Remove(deletedKey(s.Namespace, s.Name)))
	switch x, err := r.find(p.namespace, p.Exchange); {
	case isUnknown(err): // the stamp makes a concurrent declaration start again, and bind this topic
		txn.Do = append(txn.Do, r.restamp(pairingStampKey))
	case err != nil || p.whyChanged(x) != "":
		return false
	default:
		put, err := r.putPairedBinding(p, x, s.Name, id)
		if err != nil {
			return false
		}
		txn.If = append(txn.If, x.exists())
		txn.Do = append(txn.Do, put, r.restamp(stampPrefix+x.id), r.restamp(versionKey))
	}
	*s = paired
	return true
}

// PairingOf is PairedWith, and also returns the condition that the result stays true.
func (r *Router) PairingOf(t *topic.Topic) (exchange string, unchanged logstore.Condition) {
	key := pairedKey(t.Namespace, t.ID)
	name, _ := r.store.Get(key)
	return string(name), logstore.KeyUnchanged(key, name)
}

// rebindPaired adds the bindings of its paired topics to the transaction that creates an exchange.
func (r *Router) rebindPaired(txn *logstore.Txn, d *Declaration, id string) error {
	all := r.currentPairings()
	p := all.in[d.Namespace][d.Name]
	if p == nil {
		return nil
	}
	txn.If, txn.Do = append(txn.If, all.unchanged()), append(txn.Do, r.restamp(pairingStampKey))
	x, creator, before := &exchange{Declaration: *d, id: id, matches: d.matching()}, r.creatorOf(p), len(txn.Do)
	for _, t := range r.PairedTopics(d.Namespace, d.Name) {
		if p.whyChanged(x) == "" && !t.IsDeclared() && p.mayPair(creator, t) {
			put, err := r.putPairedBinding(p, x, t.Name, t.ID)
			if err != nil {
				return err
			}
			txn.Do = append(txn.Do, put)
		}
	}
	if len(txn.Do) > before {
		txn.Do = append(txn.Do, r.restamp(stampPrefix+id))
	}
	return nil
}
