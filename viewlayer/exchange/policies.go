package exchange

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// Policies returns the policies, limits and parameters of the router's store. The queue view
// applies the same table.
func (r *Router) Policies() *policy.Table { return r.policies }

// AppliedTo returns the policies of an exchange. The default exchange has none.
func (r *Router) AppliedTo(namespace, name string) policy.Applied {
	x, err := r.find(namespace, name)
	if err != nil {
		return policy.Applied{}
	}
	return policy.ParseApplied(x.applied)
}

// impose records an exchange's policies. The exchange's own alternate exchange overrides theirs.
func (x *exchange) impose(applied string) {
	if x.applied = applied; x.alternate == nil && applied != "" {
		x.alternate = textOf(policy.ParseApplied(applied).Effective(), policy.AlternateExchange)
	}
}

// CheckPolicy implements policy.Target.
func (r *Router) CheckPolicy(definition message.Table) error {
	v, has := definition.Get(policy.AlternateExchange)
	if name, isText := v.Text(); has && (!isText || len(name) > nameMax) {
		return fmt.Errorf("'%s' must be a string of at most %d bytes", policy.AlternateExchange, nameMax)
	}
	return nil
}

// ApplyPolicies implements policy.Target. It stores the predeclared exchanges that get a policy.
func (r *Router) ApplyPolicies(ctx context.Context, c *policy.Change) error {
	defer r.Refresh()
	names := slices.Sorted(maps.Keys(predeclared))
	for _, x := range r.stored(c.Vhost()) {
		if !IsPredeclared(x.Name) {
			names = append(names, x.Name)
		}
	}
	for some := range slices.Chunk(names, policy.ChangedAtOnce) {
		if err := c.Retry(func() error { return r.applyTo(ctx, c, some) }); err != nil {
			return err
		}
	}
	return nil
}

func (r *Router) applyTo(ctx context.Context, c *policy.Change, names []string) error {
	txn := logstore.Txn{If: []logstore.Condition{c.Unchanged()}, FreesSpace: true}
	for _, name := range names {
		x, err := r.find(c.Vhost(), name)
		if err != nil || !c.Concerns(policy.Exchange, name, policy.ParseApplied(x.applied)) {
			continue // an error means that the exchange was deleted
		}
		applied := c.Match(policy.Exchange, name).Encode()
		if applied == x.applied {
			continue
		}
		if x.id == "" {
			x.id = idText(r.newID())
		}
		raw, err := encodeExchange(x.id, &x.Declaration, applied)
		if err != nil {
			return err
		}
		txn.If, txn.Do = append(txn.If, logstore.KeyUnchanged(x.key(), x.raw)), append(txn.Do, logstore.Put(x.key(), raw))
	}
	if len(txn.Do) == 0 {
		return nil
	}
	r.keepCutoverRoutes(&txn, c.Vhost())
	return r.commit(ctx, txn)
}
