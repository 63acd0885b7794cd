package topic

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// Package exchange pairs topics with exchanges, and finds topics that are connected to one in only
// one direction (docs/design/cutover.md#pairings). This file has the catalog's part of that.

// configRouteWarn lets an operator mark a topic's missing route or binding as intended.
const configRouteWarn = "route.warn"

// WarnsOfRoutes reports whether a missing route or binding of the topic is worth reporting.
func (t *Topic) WarnsOfRoutes() bool {
	return !t.IsDeclared() && !t.IsReadOnly() && t.Config[configRouteWarn] != "false"
}

// specHook amends the spec of the topic with an id. Its result is called after the commit.
type specHook = func(s *Spec, id ID) (finish func(error))

// AttachPairings lets pairings take part in the transactions that create a Pairable topic, or adopt
// a topic. It is called before the catalog is used.
func (c *Catalog) AttachPairings(creating, adopting specHook) {
	c.onCreation, c.onAdoption = creating, adopting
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

// TakeUnforwarded calls f with what CountUnforwarded has counted since the last call. It omits the
// records from before route.exchange was set or reset.
func (c *Catalog) TakeUnforwarded(f func(t *Topic, records int64)) {
	total := &c.totals.events
	if total[routedToItself].Swap(0)+total[producedWithoutRoute].Swap(0) == 0 {
		return
	}
	all, _ := c.All() // every request that lists topics reports the error
	for _, t := range all {
		counted := t.versions.counters.Load()
		if counted == nil {
			continue
		}
		n, toItself := counted[producedWithoutRoute].Swap(0), counted[routedToItself].Swap(0)
		if t.IsRouted() {
			n = toItself
		}
		if n > 0 {
			f(t, n)
		}
	}
}
