package exchange

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// Types returns the types that an exchange may have.
func Types() []Type { return slices.Clone(types) }

// IsPredeclared reports whether every namespace has an exchange of this name.
func IsPredeclared(name string) bool { return name == "" || predeclared[name] != nil }

// Exchange returns the declaration of an exchange, or an *UnknownError. The default exchange has
// the empty name.
func (r *Router) Exchange(namespace, name string) (Declaration, error) {
	if name == "" {
		return Declaration{Namespace: namespace, Type: Direct, Durable: true}, nil
	}
	x, err := r.find(namespace, name)
	if err != nil {
		return Declaration{}, err
	}
	return x.Declaration, nil
}

// Exchanges returns the exchanges of a namespace by name, including the predeclared ones.
func (r *Router) Exchanges(namespace string) (all []Declaration) {
	for _, name := range slices.AppendSeq([]string{""}, maps.Keys(predeclared)) {
		if d, err := r.Exchange(namespace, name); err == nil {
			all = append(all, d)
		}
	}
	for _, x := range r.stored(namespace) {
		if !IsPredeclared(x.Name) {
			all = append(all, x.Declaration)
		}
	}
	slices.SortFunc(all, func(a, b Declaration) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// stored returns the exchanges of a namespace that the store has and this release can read.
func (r *Router) stored(namespace string) (all []*exchange) {
	r.store.Scan(exchangeKey(namespace, ""), func(_ string, raw []byte) bool {
		if x, err := decodeExchange(raw); err == nil {
			all = append(all, x)
		}
		return true
	})
	return all
}

// BindingsFrom returns the bindings of which an exchange is the source, by destination and key.
func (r *Router) BindingsFrom(namespace, source string) (all []Binding) {
	x, err := r.find(namespace, source)
	if err != nil || x.id == "" {
		return nil
	}
	r.store.Scan(bindingPrefix+x.id, func(_ string, raw []byte) bool {
		if _, b, err := decodeBinding(raw); err == nil {
			all = append(all, b)
		}
		return true
	})
	slices.SortFunc(all, func(a, b Binding) int {
		return cmp.Or(cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
	})
	return all
}

// Bindings returns all bindings of a namespace, by source.
func (r *Router) Bindings(namespace string) (all []Binding) {
	for _, x := range r.stored(namespace) {
		all = append(all, r.BindingsFrom(namespace, x.Name)...)
	}
	return all
}

// Namespaces returns the namespaces with stored exchanges.
func (r *Router) Namespaces() []string {
	r.Refresh()
	names := map[string]bool{}
	for _, x := range r.table.Load().byID.all {
		names[x.Namespace] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// DeleteNamespace deletes the exchanges of a namespace with their bindings. Each step is
// conditional on the argument "only". After an error it may be called again.
func (r *Router) DeleteNamespace(ctx context.Context, namespace string, only logstore.Condition) error {
	defer r.Refresh()
	for _, x := range r.stored(namespace) {
		if _, exists := r.store.Get(x.key()); !exists {
			continue // it was auto-deleted with an earlier one
		}
		if err := r.delete(ctx, x, only); err != nil {
			return err
		}
	}
	if err := r.publishes.DeleteVhost(ctx, namespace, only); err != nil {
		return err
	}
	return r.deletePairings(ctx, namespace, only)
}

// Check returns the error that Router.Declare would return if the exchange did not exist.
func (d Declaration) Check() error {
	if _, err := newExchange(d); err != nil {
		return err
	}
	if d.Name == "" || strings.HasPrefix(d.Name, reservedPrefix) {
		return &ReservedError{d.Name}
	}
	return checkLength("exchange name", len(d.Name), nameMax)
}

// CheckFrom returns the error that Router.Bind would return if both ends existed.
func (b Binding) CheckFrom(source Declaration) error {
	if err := b.check(); err != nil {
		return err
	}
	if _, err := source.matching().paths(&b); err != nil {
		return err
	}
	_, err := source.matching().condition(&b)
	return err
}
