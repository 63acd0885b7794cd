package sidebyside

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// An application that recreates an exchange at the source binds its own queues again, but not the
// relays. The agreed state records the bindings that the relays have had, so that any importer can
// distinguish a lost binding from a new one.

// relayBound is the prefix of such a binding's item.
const relayBound = ">"

func isOfRelay(i item) bool { return strings.HasPrefix(string(i), relayBound) }

// rememberRelayBindings records a binding from when the source lists it until its topic is unbound.
func (a *agreed) rememberRelayBindings(source *view, p relayPlan) {
	for i := range a.items {
		if isOfRelay(i) && !p.wanted[i[len(relayBound):]] {
			a.remove(i)
		}
	}
	for i := range p.wanted {
		if source.ofRelays[i] != nil {
			a.add(relayBound+i, true)
		}
	}
}

// lostAmong returns the missing bindings that a relay had before. An exchange that is missing too
// accepts no messages, so its bindings do not count.
func (a *agreed) lostAmong(missing []change, source *view) []change {
	return slices.DeleteFunc(slices.Clone(missing), func(c change) bool { return !a.has(relayBound+c.item) || !source.hasExchange(c.binding.Source) })
}

// noteLostBindings records the lost bindings among those that this scan has created.
func (s *session) noteLostBindings(created []change, source *view) {
	lost := s.planner.agreed.lostAmong(created, source)
	s.mu.Lock()
	for _, c := range lost {
		s.relays[c.binding.Destination].noteLoss(relayLoss)
	}
	s.mu.Unlock()
	s.warnOfLostBindings(lost)
}

// checkRelayBindings warns of the bindings that were lost after the last importer stopped.
func (v *vhost) checkRelayBindings(ctx context.Context) error {
	stored, views, err := v.survey(ctx)
	if stored == nil {
		return err
	}
	v.warnOfLostBindings(stored.lostAmong(v.planRelays(views, nil).bindings, views[there]))
	return nil
}

func (v *vhost) warnOfLostBindings(lost []change) {
	for _, c := range lost {
		topic, _ := topicOfRelay(c.binding.Destination)
		v.Warn(fmt.Sprintf("topic '%s' may have LOST messages, because the source lost the %s; "+
			"do not recreate exchanges during a migration", topic, c.name(v.name)))
	}
}

const dottedLoss = "RabbitMQ turns the dots in its MQTT clients' topics into levels, so subscriptions with a dot may have MISSED messages"

// noteDottedFilters records a loss while a subscription here has a dot, which is a slash in its
// binding key. The source's list of clients would miss publishers that connect only briefly.
// Restoring the dots from the filters would be a guess, and would show messages to subscribers who
// may not read them. The caller holds the lock.
func (s *session) noteDottedFilters() {
	q := s.relays[relayPrefix+message.BridgeTopic]
	isDotted := func(b importapi.Binding) bool {
		return b.Destination == message.BridgeTopic && strings.Contains(b.Key, "/")
	}
	if q != nil && s.views[here] != nil && slices.ContainsFunc(s.views[here].bindings, isDotted) {
		q.noteLoss(dottedLoss)
	}
}
