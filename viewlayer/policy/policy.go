package policy

import (
	"cmp"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	nameMax = 255
	// definitionMax bounds the bytes of a definition, of which each matching queue stores a copy.
	definitionMax = 4 << 10
	// PerVhostMax bounds the policies of a vhost, and also its operator policies. Each new queue is
	// matched against all of them.
	PerVhostMax = 10_000
)

// Policy gives its definition to the queues and exchanges of a vhost whose names match its pattern.
type Policy struct {
	Vhost, Name string
	// Operator marks an operator policy. It applies in addition to the policy, and can only tighten
	// limits.
	Operator   bool
	Pattern    string // an unanchored regular expression
	ApplyTo    string // all, queues, classic_queues, quorum_queues, streams or exchanges
	Priority   int64  // of the policies that match, only the one with the highest priority applies
	Definition message.Table
}

// InvalidError says why a policy, limit or parameter cannot be stored.
type InvalidError struct{ Reason string }

func (e *InvalidError) Error() string { return e.Reason }

func invalid(format string, args ...any) error { return &InvalidError{fmt.Sprintf(format, args...)} }

var (
	// ErrNotFound means that there is no such policy, limit or parameter.
	ErrNotFound = errors.New("there is no such policy, limit or parameter")
)

func checkName(what, name string) error {
	if name == "" || len(name) > nameMax || !utf8.ValidString(name) {
		return invalid("the name of a %s must be 1 to %d bytes of UTF-8", what, nameMax)
	}
	return nil
}

// Title is what the policy is called in messages.
func (p *Policy) Title() string {
	if p.Operator {
		return "operator policy"
	}
	return "policy"
}

// Unserved returns the keys of the definition that are stored and have no effect.
func (p *Policy) Unserved() (names []string) {
	for it := p.Definition.Fields(); it.Next(); {
		if k, _ := findKey(string(it.Field().Name)); k.precedence == unserved {
			names = append(names, k.name)
		}
	}
	return names
}

// check validates a policy. The views validate the values of its definition.
func (p *Policy) check() error {
	if err := cmp.Or(checkName("vhost", p.Vhost), checkName(p.Title(), p.Name)); err != nil {
		return err
	}
	switch size := len(p.Definition.Bytes()); {
	case scopes[p.ApplyTo] == 0:
		return invalid("'apply-to' must be all, queues, classic_queues, quorum_queues, streams or exchanges, not %.100q", p.ApplyTo)
	case p.Definition.IsEmpty():
		return invalid("the definition is empty")
	case size > definitionMax:
		return invalid("the definition has %d bytes, at most %d are allowed", size, definitionMax)
	}
	for it := p.Definition.Fields(); it.Next(); {
		f := it.Field()
		if k, known := findKey(string(f.Name)); !known || p.Operator && !k.operator {
			return invalid("the %s cannot have the key %q; its keys are %s", p.Title(), f.Name, keyNames(p.Operator))
		}
		if f.Value.IsVoid() {
			return invalid("the key %q has no value", f.Name)
		}
	}
	if err := access.CheckPatterns(p.Pattern); err != nil {
		return invalid("'pattern': %v", err)
	}
	return nil
}

// id identifies a policy within its vhost, and is the last part of its keys.
func (p *Policy) id() string {
	if p.Operator {
		return "o" + p.Name
	}
	return "p" + p.Name
}

// encode returns an AMQP field table. Readers ignore fields that they do not know.
func (p *Policy) encode() []byte {
	var b message.TableBuilder
	b.Text("pattern", p.Pattern)
	b.Text("apply-to", p.ApplyTo)
	b.Int64("priority", p.Priority)
	addTable(&b, "definition", p.Definition)
	return built(&b).Bytes()
}

func decode(vhost, id string, raw []byte) (Policy, error) {
	t, _, err := message.ParseTable(raw)
	priority, _ := t.Get("priority")
	p := Policy{
		Vhost: vhost, Name: id[1:], Operator: id[0] == 'o',
		Pattern: textOf(t, "pattern"), ApplyTo: textOf(t, "apply-to"), Definition: tableOf(t, "definition"),
	}
	p.Priority, _ = priority.Int()
	return p, err
}

// compiled is a policy that can be matched.
type compiled struct {
	Policy
	raw     []byte // its value in the store
	kinds   Kind
	caps    bool // it caps retention
	pattern func(name string) (bool, error)
}

func compile(p Policy) (c *compiled, err error) {
	c = &compiled{Policy: p, kinds: scopes[p.ApplyTo], caps: p.isCap()}
	for it := p.Definition.Fields(); it.Next(); {
		k, _ := findKey(string(it.Field().Name))
		c.kinds &^= k.lackedBy
	}
	// An empty pattern matches nothing in a permission, but everything in a policy.
	c.pattern, err = access.CompilePattern(cmp.Or(p.Pattern, ".*"))
	return c, err
}

// matches is false for a cap, and for a name on which a backtracking pattern has timed out.
func (c *compiled) matches(kind Kind, name string) bool {
	if c.kinds&kind == 0 || c.caps {
		return false
	}
	matches, err := c.pattern(name)
	return matches && err == nil
}

func addTable(b *message.TableBuilder, name string, t message.Table) {
	b.OpenTable(name)
	for it := t.Fields(); it.Next(); {
		b.Value(string(it.Field().Name), it.Field().Value)
	}
	b.Close()
}

// built returns the table of a builder that got only texts, numbers and the fields of valid tables.
func built(b *message.TableBuilder) message.Table {
	t, _ := b.Table()
	return t
}

func textOf(t message.Table, name string) string {
	v, _ := t.Get(name)
	text, _ := v.Text()
	return string(text)
}

func tableOf(t message.Table, name string) message.Table {
	v, _ := t.Get(name)
	table, _ := v.Table()
	return table
}
