package exchange

import (
	"cmp"
	"context"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Binding leads from an exchange to a queue or to another exchange.
type Binding struct {
	Namespace           string
	Source, Destination string
	ToExchange          bool // the destination is an exchange
	Key                 string
	Arguments           message.Table
}

func (b *Binding) check() error {
	if b.Source == "" || b.ToExchange && b.Destination == "" {
		return &ReservedError{}
	}
	return cmp.Or(
		checkLength("routing key", len(b.Key), nameMax),
		checkLength("arguments", len(b.Arguments.Bytes()), argumentsMax),
	)
}

// Bind adds a binding, unless an equal one exists. Errors: *UnknownError, *topic.UnknownError,
// *ReservedError, *InternalTopicError, *ArgumentError, or the store's.
func (r *Router) Bind(ctx context.Context, b Binding) (err error) {
	defer audit.OnError(ctx, b.destinationKind()+".bind", b.Namespace, b.Destination, &err)
	if err := b.check(); err != nil {
		return err
	}
	return r.update(ctx, func() error {
		source, key, endsExist, err := r.resolve(ctx, &b)
		if err != nil {
			return err
		}
		if raw, exists := r.store.Get(key); exists {
			if c, _ := source.matches.condition(&b); c != nil && !isConditional(raw) {
				r.log.Warnf("the binding from %q to %q in vhost %q ignores its selector, because it was "+
					"created before selectors were supported; remove it and bind again",
					b.Source, b.Destination, b.Namespace)
			}
			if _, err := source.matches.paths(&b); err != nil || source.matches != Headers {
				return err
			}
			return r.retype(ctx, key, raw, &b)
		}
		raw, err := r.admitBinding(source.matches, &b)
		if err != nil {
			return err
		}
		txn := logstore.Txn{
			If: append(endsExist, logstore.KeyAbsent(key)),
			Do: []logstore.Op{logstore.Put(key, raw), r.restamp(stampPrefix + source.id)},
		}
		if source.competes() {
			r.keepCutoverRoutes(&txn, b.Namespace)
		}
		return r.auditBinding(ctx, "bind", &b, r.commit(ctx, txn))
	})
}

// retype stores the latest spelling of a headers binding's arrays and tables. Routing here ignores
// their integer widths and order, but a migration copies them to RabbitMQ, which does not. The
// stored spelling may be a migration's guess, and a client's own is always right.
func (r *Router) retype(ctx context.Context, key string, stored []byte, b *Binding) error {
	if _, old, err := decodeBinding(stored); err != nil || old.Arguments.HasNestedValuesOf(b.Arguments) {
		return err
	}
	raw, err := encodeBinding(Headers, b, isConditional(stored))
	if err != nil {
		return err
	}
	return r.commit(ctx, logstore.Txn{If: []logstore.Condition{logstore.KeyIs(key, stored)}, Do: []logstore.Op{logstore.Put(key, raw)}})
}

// CheckBinding returns the error with which Bind would refuse a new binding whose destination
// exists.
func (r *Router) CheckBinding(ctx context.Context, b Binding) error {
	if err := b.check(); err != nil {
		return err
	}
	return r.update(ctx, func() error {
		source, err := r.find(b.Namespace, b.Source)
		if err == nil {
			_, err = r.admitBinding(source.matches, &b)
		}
		return err
	})
}

// admitBinding checks a new binding from an exchange of a type, and returns what is stored for it.
func (r *Router) admitBinding(t Type, b *Binding) ([]byte, error) {
	paths, err := t.paths(b)
	if err != nil {
		return nil, err
	}
	c, err := t.condition(b)
	if err != nil {
		return nil, err
	}
	raw, err := encodeBinding(t, b, c != nil)
	if err != nil {
		return nil, err
	}
	// Each word of a pattern, and each argument, becomes a node of the routing table.
	return raw, r.store.Memory().AdmitState(entryBytes*(2+strings.Count(b.Key, ".")) + 4*len(raw) + len(paths)*c.size())
}

// Unbind removes the binding with the same ends, key and arguments. As in RabbitMQ, it is not an
// error if the binding or one of its ends does not exist.
func (r *Router) Unbind(ctx context.Context, b Binding) (err error) {
	defer audit.OnError(ctx, b.destinationKind()+".unbind", b.Namespace, b.Destination, &err)
	if err := b.check(); err != nil {
		return err
	}
	return r.update(ctx, func() error {
		_, key, _, err := r.resolve(ctx, &b)
		if isUnknown(err) || errtype.Is[*topic.UnknownError](err) {
			return nil
		}
		if err != nil {
			return err
		}
		if _, exists := r.store.Get(key); !exists {
			return nil
		}
		return r.auditBinding(ctx, "unbind", &b, r.removeBindings(ctx, []string{key}))
	})
}

// resolve returns a binding's source, its key in the store, and the conditions that its ends exist.
func (r *Router) resolve(ctx context.Context, b *Binding) (*exchange, string, []logstore.Condition, error) {
	source, err := r.findStored(ctx, b.Namespace, b.Source)
	if err != nil {
		return nil, "", nil, err
	}
	id, exists, err := r.findDestination(ctx, b)
	if err != nil {
		return nil, "", nil, err
	}
	return source, bindingKey(source.id, id, b), []logstore.Condition{source.exists(), exists}, nil
}

func (r *Router) findDestination(ctx context.Context, b *Binding) (id string, exists logstore.Condition, err error) {
	if b.ToExchange {
		x, err := r.findStored(ctx, b.Namespace, b.Destination)
		if err != nil {
			return "", exists, err
		}
		return x.id, x.exists(), nil
	}
	t, err := r.topics.FindQueue(b.Namespace, b.Destination)
	if err != nil {
		return "", exists, err
	}
	if t.IsReadOnly() {
		return "", exists, &InternalTopicError{t.Name}
	}
	return idText(t.ID), t.Exists(), nil
}

// findStored is find, but stores a predeclared exchange so that it has an id.
func (r *Router) findStored(ctx context.Context, namespace, name string) (*exchange, error) {
	x, err := r.find(namespace, name)
	if err != nil || x.id != "" {
		return x, err
	}
	if err := r.create(ctx, &x.Declaration); err != nil {
		return nil, err
	}
	return r.find(namespace, name)
}
