package topic

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// Package exchange pairs topics with exchanges, and finds topics that are connected to one in only
// one direction (docs/internals/cutover.md#pairings). This file has the catalog's part of that
// feature.

// configRouteWarn lets an operator mark a topic's missing route or binding as intended.
const configRouteWarn = "route.warn"

// WarnsOfRoutes reports whether a missing route or binding of the topic is worth reporting.
func (t *Topic) WarnsOfRoutes() bool {
	return !t.IsDeclared() && !t.IsReadOnly() && !t.SilencesRoutes()
}

// SilencesRoutes reports whether the topic or queue has route.warn=false.
func (t *Topic) SilencesRoutes() bool { return t.Config[configRouteWarn] == "false" }

// specHook amends the spec of a topic, given its id. The function that it returns runs after the
// commit.
type specHook = func(s *Spec, id ID) (finish func(error))

// AttachPairings lets pairings take part in the transactions that create a Pairable topic. It is
// called before the catalog is used.
func (c *Catalog) AttachPairings(creating specHook, isPaired func(*Topic) bool) {
	c.onCreation, c.isPaired = creating, isPaired
}

// AttachRerouting lets the router take part in the transactions that change a routed topic's
// route.exchange or route.key. It is called before the catalog is used.
func (c *Catalog) AttachRerouting(f func(txn *logstore.Txn, old *Topic)) { c.onRerouting = f }

func (c *Catalog) noteRerouting(txn *logstore.Txn, old *Topic, config map[string]string) {
	changes := func(name string) bool { return old.Config[name] != config[name] }
	if c.onRerouting != nil && old.IsRouted() && (changes(ConfigRouteExchange) || changes(ConfigRouteKey)) {
		c.onRerouting(txn, old)
	}
}

func (s *Spec) amend(hook specHook, id ID) (finish func(error)) {
	if hook == nil {
		return func(error) {}
	}
	return hook(s, id)
}

// createPairable repeats the creation if a pairing or its exchange has changed meanwhile.
func (c *Catalog) createPairable(ctx context.Context, s Spec) (t *Topic, err error) {
	err = update.Run(ctx, c.store, update.CallerCaughtUp, func() error {
		amended, id := s, c.newID()
		finish := amended.amend(c.onCreation, id)
		t, err = c.create(ctx, amended, id)
		finish(err)
		return err
	})
	return t, err
}

// CountUnforwarded counts records of Kafka producers that no queue gets, because the topic has no
// route.exchange or its route leads only to topics. It takes no lock.
func (t *Topic) CountUnforwarded(n int) {
	if t.IsRouted() {
		t.Count(routedToItself, n)
	} else {
		t.Count(producedWithoutRoute, n)
	}
}

// CountRouted counts the records of Kafka producers that route.exchange has routed.
func (t *Topic) CountRouted(n int) { t.Count(producedWithRoute, n) }

// CountUntyped counts records of Kafka producers that a queue gets without a content type.
func (t *Topic) CountUntyped(n int) { t.Count(producedUntyped, n) }

// Produced counts the records that Kafka producers have written to a topic.
type Produced struct {
	All      int64
	ToItself int64 // routed, but only to topics
	Untyped  int64
}

// TakeProduced calls f with the counts since the last call. It omits the records from before
// route.exchange was set or reset.
func (c *Catalog) TakeProduced(f func(t *Topic, records Produced)) {
	total := &c.totals.events
	if total[routedToItself].Swap(0)+total[producedWithoutRoute].Swap(0)+total[producedWithRoute].Swap(0) == 0 {
		return
	}
	all, _ := c.All() // every request that lists topics reports the error
	for _, t := range all {
		counted := t.versions.counters.Load()
		if counted == nil {
			continue
		}
		n := Produced{counted[producedWithRoute].Swap(0), counted[routedToItself].Swap(0), counted[producedUntyped].Swap(0)}
		if unrouted := counted[producedWithoutRoute].Swap(0); !t.IsRouted() {
			n.All, n.ToItself = unrouted, 0
		}
		if n.All+n.ToItself > 0 {
			f(t, n)
		}
	}
}

// HasBeenFetched reports whether this node knows of a Kafka consumer that got the topic's records.
func (c *Catalog) HasBeenFetched(t *Topic) bool {
	_, fetched := c.WasFetched(t)
	return fetched || t.Counts()[Fetched] > 0
}
