package policy

import (
	"cmp"
	"iter"
	"slices"
)

// Skips counts the queues and topics that match a policy's pattern and apply-to, but get nothing
// from it.
type Skips struct {
	Queues int      // queues whose type lacks a key
	Keys   []string // those keys, sorted
	Topics int      // topics that Kafka or MQTT created
}

// Skips counts the queues and topics in all that the policy matches but skips.
func (p Policy) Skips(all iter.Seq2[string, Kind]) (s Skips) {
	c, err := compile(p)
	if err != nil {
		return s // such a policy cannot be stored
	}
	var lacking Kind
	for name, kind := range all {
		isTopic, lacks := kind == 0 && c.kinds&queues != 0 && !c.capsTopics(), kind&scopes[p.ApplyTo]&^c.kinds != 0
		if !isTopic && !lacks {
			continue
		}
		if matches, err := c.pattern(name); err != nil || !matches {
			continue
		}
		if isTopic {
			s.Topics++
		} else {
			s.Queues++
			lacking |= kind
		}
	}
	for it := p.Definition.Fields(); it.Next(); {
		name := string(it.Field().Name)
		if k, _ := findKey(name); k.lackedBy&lacking != 0 {
			s.Keys = append(s.Keys, name)
		}
	}
	slices.Sort(s.Keys)
	return s
}

// Skipped is a policy that would apply to a queue, if the queue's type had all of its keys.
type Skipped struct {
	Policy *Policy
	Key    string // the first that the type lacks
}

// Skipped returns the policies that a queue ignores although they would matter: they outrank the
// policy that applies, and have a key that would affect the queue.
func (s *Set) Skipped(kind Kind, name string) (all []Skipped) {
	var hasPolicy, hasOperatorPolicy bool
	if !slices.ContainsFunc(s.ranked, func(c *compiled) bool { return c.lackedKey(kind) != "" }) {
		return nil // for most vhosts, this avoids matching the patterns
	}
	for _, c := range s.ranked {
		has := &hasPolicy
		if c.Operator {
			has = &hasOperatorPolicy
		}
		if *has {
			continue
		}
		if key := c.lackedKey(kind); key == "" {
			*has = c.matches(kind, name)
		} else if matches, err := c.pattern(name); matches && err == nil {
			all = append(all, Skipped{&c.Policy, key})
		}
	}
	return all
}

// lackedKey returns the key for which a kind of queue ignores the policy. It returns "" if there is
// none, or if no other key would take effect on such a queue anyway.
func (c *compiled) lackedKey(kind Kind) (lacked string) {
	if kind&scopes[c.ApplyTo]&^c.kinds == 0 {
		return ""
	}
	loses := false
	for it := c.Definition.Fields(); it.Next(); {
		name := string(it.Field().Name)
		if k, _ := findKey(name); k.lackedBy&kind != 0 {
			lacked = cmp.Or(lacked, name)
		} else if IsQueueKey(name) {
			loses = true
		}
	}
	if !loses {
		return ""
	}
	return lacked
}
