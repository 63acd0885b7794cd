package exchange

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Declare creates an exchange, or checks that it exists with the same properties. Errors:
// *ReservedError, *TypeError, *ArgumentError, *InequivalentError, or the store's.
func (r *Router) Declare(ctx context.Context, d Declaration) (err error) {
	defer audit.OnError(ctx, "exchange.create", d.Namespace, d.Name, &err)
	if d.Name == "" {
		return &ReservedError{}
	}
	if _, err := newExchange(d); err != nil {
		return err
	}
	return r.update(ctx, func() error {
		x, err := r.find(d.Namespace, d.Name)
		switch {
		case err == nil:
			return x.checkEquivalent(&d)
		case !isUnknown(err):
			return err
		case strings.HasPrefix(d.Name, reservedPrefix):
			return &ReservedError{d.Name}
		}
		err = r.create(ctx, &d)
		d.audit(ctx, "create", audit.Details{"type": d.Type}, err)
		return err
	})
}

// Check is a passive declaration: it returns an *UnknownError unless the exchange exists.
func (r *Router) Check(ctx context.Context, namespace, name string) error {
	if name == "" {
		return &ReservedError{}
	}
	return r.update(ctx, func() error {
		_, err := r.find(namespace, name)
		return err
	})
}

// Delete deletes an exchange with the bindings from and to it. An exchange that does not exist is
// not an error. Errors: *ReservedError, *InUseError, or the store's.
func (r *Router) Delete(ctx context.Context, namespace, name string, ifUnused bool) (err error) {
	defer audit.OnError(ctx, "exchange.delete", namespace, name, &err)
	if name == "" || strings.HasPrefix(name, reservedPrefix) {
		return &ReservedError{name}
	}
	return r.update(ctx, func() error {
		x, err := r.find(namespace, name)
		if isUnknown(err) {
			return nil
		}
		if err != nil {
			return err
		}
		if !ifUnused {
			return r.deleteInUse(ctx, x)
		}
		stamp, inUse := r.usage(x)
		if inUse {
			return &InUseError{namespace, name}
		}
		if routed, err := r.isRoutedTo(x); err != nil {
			return err
		} else if routed {
			return fmt.Errorf("%w: it is the %s of a topic", &InUseError{namespace, name}, topic.ConfigRouteExchange)
		}
		return r.delete(ctx, x, logstore.KeyUnchanged(stampPrefix+x.id, stamp))
	})
}

// find reads an exchange from the store. A predeclared exchange that is not stored has no id.
func (r *Router) find(namespace, name string) (*exchange, error) {
	err := cmp.Or(checkLength("vhost", len(namespace), nameMax), checkLength("exchange name", len(name), nameMax))
	if err != nil {
		return nil, err
	}
	if raw, ok := r.store.Get(exchangeKey(namespace, name)); ok {
		return decodeExchange(raw)
	}
	if x := predeclared[name]; x != nil {
		named := *x
		named.Namespace, named.Name = namespace, name
		return &named, nil
	}
	return nil, &UnknownError{namespace, name}
}

// RequireDeleted returns the condition that an exchange does not exist. The error is
// logstore.ErrConflict if it exists now.
func (r *Router) RequireDeleted(ctx context.Context, namespace, name string) (logstore.Condition, error) {
	err := r.CatchUp(ctx)
	if err == nil {
		_, err = r.find(namespace, name)
	}
	if isUnknown(err) {
		return logstore.KeyAbsent(exchangeKey(namespace, name)), nil
	}
	return logstore.Condition{}, cmp.Or(err, logstore.ErrConflict)
}

func isUnknown(err error) bool { return errtype.Is[*UnknownError](err) }

func (r *Router) create(ctx context.Context, d *Declaration) error {
	if d.Type == Delayed {
		if _, err := publish.CreateInbox(ctx, r.store); err != nil {
			return err
		}
	}
	key, id := exchangeKey(d.Namespace, d.Name), idText(r.newID())
	policies := r.policies.Of(d.Namespace)
	raw, err := encodeExchange(id, d, policies.Match(policy.Exchange, d.Name).Encode())
	if err == nil && predeclared[d.Name] == nil {
		err = r.store.Memory().AdmitState(2*entryBytes + 2*len(raw))
	}
	if err != nil {
		return err
	}
	txn := logstore.Txn{
		If: []logstore.Condition{logstore.KeyAbsent(key), policies.Unchanged()},
		Do: []logstore.Op{logstore.Put(key, raw)},
	}
	if err := r.rebindPaired(&txn, d, id); err != nil {
		return err
	}
	return r.commit(ctx, txn)
}

// usage reports whether an exchange is the source of a binding. While its stamp is unchanged, it
// has got no new binding. If the stamp is nil, it has never had one.
func (r *Router) usage(x *exchange) (stamp []byte, inUse bool) {
	stamp, _ = r.store.Get(stampPrefix + x.id)
	r.store.Scan(bindingPrefix+x.id, func(string, []byte) bool {
		inUse = true
		return false
	})
	return stamp, inUse
}
