package policy

import (
	"cmp"
	"slices"
)

// An operator policy with these keys caps retention. It has no other keys, and takes no part in
// Match, so that it neither displaces another operator policy nor extends one to Kafka's topics.
// It is not stored with its topics, because only the retention sweeps need it.
const (
	MaxRetentionMillis = "max-retention-ms"
	MaxRetentionBytes  = "max-retention-bytes"
)

func (p *Policy) isCap() bool {
	_, byAge := p.Definition.Get(MaxRetentionMillis)
	_, bySize := p.Definition.Get(MaxRetentionBytes)
	return byAge || bySize
}

func (t *Table) checkCap(p *Policy) error {
	if !p.Operator || scopes[p.ApplyTo] == Exchange {
		return invalid("only an operator policy for queues or topics can cap retention")
	}
	for it := p.Definition.Fields(); it.Next(); {
		f := it.Field()
		if k, _ := findKey(string(f.Name)); k.precedence != ofCaps {
			return invalid("a retention cap cannot have the key %q; put that key in another operator policy, which applies too", f.Name)
		}
		if n, _ := f.Value.Int(); n <= 0 {
			return invalid("'%s' must be a positive whole number", f.Name)
		}
	}
	return nil
}

// capsTopics reports whether the policy also applies to the topics that Kafka or MQTT made.
func (c *compiled) capsTopics() bool { return c.caps && c.ApplyTo == "all" }

// Caps returns the values that matching policies give to MaxRetentionMillis or MaxRetentionBytes.
// The lowest is first, and is the effective one.
func (s *Set) Caps(key string, kind Kind, name string) (ranked []Choice) {
	for _, c := range s.ranked {
		if !c.caps || c.kinds&kind == 0 && !c.capsTopics() {
			continue
		}
		value, has := c.Definition.Get(key)
		if matches, err := c.pattern(name); has && matches && err == nil {
			ranked = append(ranked, Choice{value, FromOperatorPolicy, c.Name})
		}
	}
	slices.SortStableFunc(ranked, func(a, b Choice) int {
		x, _ := a.Value.Int()
		y, _ := b.Value.Int()
		return cmp.Compare(x, y)
	})
	return ranked
}
