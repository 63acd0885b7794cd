package policy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

const parameterMax = 256 << 10

// Parameter is a value that the broker keeps for operators and their tools. A global one has
// neither vhost nor component.
type Parameter struct {
	Vhost, Component, Name string
	Value                  json.RawMessage
}

func (p *Parameter) key() string { return vhostKey(p.Vhost, "r") + sized(p.Component) + p.Name }

// Check returns the *InvalidError that SetParameter would return.
func (p *Parameter) Check() error {
	if len(p.Value) > parameterMax {
		return invalid("the value has %d bytes, at most %d are allowed", len(p.Value), parameterMax)
	}
	if p.Vhost == "" && p.Component == "" {
		return checkName("parameter", p.Name)
	}
	return cmp.Or(checkName("vhost", p.Vhost), checkName("component", p.Component), checkName("parameter", p.Name))
}

// Parameters returns the parameters of a vhost, or the global ones for "".
func (t *Table) Parameters(vhost string) (all []Parameter) {
	for _, e := range t.scan(vhostKey(vhost, "r"), "") {
		component, name := cutSized(e.id)
		all = append(all, Parameter{vhost, component, name, e.value})
	}
	return all
}

// Parameter returns the value of the parameter with the same vhost, component and name, or nil.
func (t *Table) Parameter(p Parameter) json.RawMessage {
	value, _ := t.store.Get(p.key())
	return value
}

// SetParameter stores a parameter, durably. The error is an *InvalidError or the store's.
func (t *Table) SetParameter(ctx context.Context, p Parameter) (created bool, err error) {
	return t.SetParameterWith(ctx, p)
}

// SetParameterWith is SetParameter with further operations in its transaction.
func (t *Table) SetParameterWith(ctx context.Context, p Parameter, with ...logstore.Op) (created bool, err error) {
	old := t.Parameter(p)
	if err := p.Check(); err != nil || old != nil && bytes.Equal(old, p.Value) && len(with) == 0 {
		return false, err
	}
	if err := t.store.Memory().AdmitState(len(p.key()) + len(p.Value)); err != nil {
		return false, err
	}
	err = t.put(ctx, p.key(), p.Value, with...)
	details := audit.Details{"component": p.Component} // the value may hold passwords
	audit.From(ctx).Record(audit.Event{Vhost: p.Vhost, Action: "parameter.set", Object: p.Name, Details: details}, err)
	return old == nil, err
}

// DeleteParameter removes a parameter, durably. The error is ErrNotFound or the store's.
func (t *Table) DeleteParameter(ctx context.Context, p Parameter) error {
	if t.Parameter(p) == nil {
		return ErrNotFound
	}
	return t.write(ctx, logstore.Remove(p.key()))
}
