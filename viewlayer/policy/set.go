package policy

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Set is the policies of a vhost in one generation. It is immutable.
type Set struct {
	vhost      string
	generation []byte      // nil: the vhost has never had a policy
	ranked     []*compiled // by descending priority, then by name
}

// Unchanged is the condition that the vhost still has these policies.
func (s *Set) Unchanged() logstore.Condition {
	return logstore.KeyUnchanged(vhostKey(s.vhost, generationID), s.generation)
}

// Match returns the policies that apply to a queue or exchange.
func (s *Set) Match(kind Kind, name string) (a Applied) {
	for _, c := range s.ranked {
		switch {
		case c.Operator && a.OperatorPolicy == "" && c.matches(kind, name):
			a.OperatorPolicy, a.operatorDefinition = c.Name, c.Definition
		case !c.Operator && a.Policy == "" && c.matches(kind, name):
			a.Policy, a.definition = c.Name, c.Definition
		}
	}
	return a
}

// Of returns the policies of a vhost as this node's store has them. It costs one lookup of a key if
// they have not changed.
func (t *Table) Of(vhost string) *Set {
	for {
		generation, _ := t.store.Get(vhostKey(vhost, generationID))
		if generation == nil {
			t.sets.Delete(vhost)
			return &Set{vhost: vhost}
		}
		cached, _ := t.sets.Load(vhost)
		old, _ := cached.(*Set)
		if old != nil && bytes.Equal(old.generation, generation) {
			return old
		}
		s := &Set{vhost, generation, t.load(vhost, old)}
		if now, _ := t.store.Get(vhostKey(vhost, generationID)); bytes.Equal(now, generation) {
			t.sets.Store(vhost, s)
			return s
		}
	}
}

// load reads the policies of a vhost. It compiles only those that an earlier set does not have.
func (t *Table) load(vhost string, earlier *Set) (ranked []*compiled) {
	known := map[string]*compiled{}
	if earlier != nil {
		for _, c := range earlier.ranked {
			known[c.id()] = c
		}
	}
	for _, e := range slices.Concat(t.scan(vhostKey(vhost, ""), "p"), t.scan(vhostKey(vhost, ""), "o")) {
		c := known[e.id]
		if c == nil || !bytes.Equal(c.raw, e.value) {
			p, err := decode(vhost, e.id, e.value)
			if err == nil {
				c, err = compile(p)
			}
			if err != nil {
				t.log.Warnf("the %s %q of vhost %q cannot be read, and is ignored: %v", p.Title(), p.Name, vhost, err)
				continue
			}
			c.raw = e.value
		}
		ranked = append(ranked, c)
	}
	slices.SortFunc(ranked, byRank)
	return ranked
}

func byRank(a, b *compiled) int {
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Name, b.Name))
}

// Preview returns a set of policies that need not be stored. It supports only Match.
func Preview(policies []Policy) *Set {
	s := &Set{}
	for _, p := range policies {
		if c, err := compile(p); err == nil {
			s.ranked = append(s.ranked, c)
		}
	}
	slices.SortFunc(s.ranked, byRank)
	return s
}

// Change is a set of policies of which some have not been applied yet.
type Change struct {
	*Set
	due     map[string]bool // the ids of the policies that were put or deleted
	changed []*compiled     // the policies in due that exist
}

// Vhost returns the vhost of the policies.
func (c *Change) Vhost() string { return c.vhost }

// Concerns reports whether the change may alter the policies of a queue or exchange, given those
// that it has. That is cheaper than Match in a vhost with many policies.
func (c *Change) Concerns(kind Kind, name string, has Applied) bool {
	return c.due["p"+has.Policy] || c.due["o"+has.OperatorPolicy] ||
		slices.ContainsFunc(c.changed, func(p *compiled) bool { return p.matches(kind, name) })
}

// Retry repeats a transaction whose first condition is Unchanged while only other conditions fail.
func (c *Change) Retry(try func() error) error {
	for {
		err := try()
		if conflict, ok := errors.AsType[*logstore.ConflictError](err); !ok || conflict.Condition == 0 {
			return err
		}
	}
}
