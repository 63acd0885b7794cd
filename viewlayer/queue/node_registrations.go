package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// The log keeps dispatching to a registered consumer even if its node is dead (take_onappend.go).
// This file withdraws the requests of such nodes.

// Suspend withdraws the requests of unresponsive nodes, and requeues the messages that were
// assigned to failed or lagging nodes and not delivered. Any node may do so at any time, because a
// healthy node asks again. Call it several times a second while the store is available. A longer
// gap counts as a stall of this node, and costs the next delivery a round trip.
func (v *View) Suspend(ctx context.Context, silent func() (nodes []string)) error {
	v.gate.Tick(v.now())
	var nodes []string
	if v.store.HasDispatchConfigs() {
		nodes = silent()
	}
	// A lagging node must not renew its requests. Other nodes withdraw them faster than it could.
	v.lags.Store(slices.Contains(nodes, v.node))
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == v.node })
	if len(nodes) > 0 {
		if _, err := v.withdrawRequests(ctx, nodes...); err != nil {
			return err
		}
	}
	return v.revokeProvisional(ctx)
}

// withdrawRequests stops the log from dispatching to the given nodes, and reports whether they have
// registrations.
func (v *View) withdrawRequests(ctx context.Context, nodes ...string) (hasRegistrations bool, err error) {
	var ops []logstore.Op
	for _, s := range v.store.Registrations() {
		if _, o, err := parseConsumerKey(s.Name); err == nil && slices.Contains(nodes, o.node) {
			hasRegistrations = true
			if _, _, asks := v.store.LookAt(s); asks {
				ops = append(ops, s.Withdraw())
			}
		}
	}
	return hasRegistrations, v.removeAll(ctx, ops)
}

// registrations removes the registrations of dead epochs. It must run before their claims are
// requeued, or the log could dispatch more messages to them.
func (r *reaper) registrations(ctx context.Context) error {
	v := r.v
	if v.clustered { // a dead epoch's last transactions may not be applied yet
		if err := v.store.AwaitDurable(ctx); err != nil {
			return err
		}
	}
	var ops []logstore.Op
	dead, spared := r.dead, map[origin]bool{}
	for _, s := range v.store.Registrations() {
		_, o, err := parseConsumerKey(s.Name)
		if err != nil {
			return err
		}
		if spared[o] = spared[o] || !dead(o); !spared[o] {
			ops = append(ops, s.Leave()...)
			v.follower.seen.add(o)
		}
	}
	r.dead = func(o origin) bool { return !spared[o] && dead(o) } // an epoch that ends from now on is reaped next time
	return v.removeAll(ctx, ops)
}

func (v *View) removeAll(ctx context.Context, ops []logstore.Op) error {
	for some := range slices.Chunk(ops, removedAtOnce) {
		if _, err := v.store.Commit(ctx, logstore.Txn{Do: some}); err != nil {
			return fmt.Errorf("stopping dispatch to another node's consumers: %w", err)
		}
	}
	return nil
}
