package policy

import (
	"iter"
	"slices"
)

// Skips counts what a policy's pattern and apply-to cover, and what gets nothing from it all the same.
type Skips struct {
	Queues int      // whose type lacks a key
	Keys   []string // those keys, sorted
	Topics int      // that Kafka or MQTT made
}

// Skips looks at queues and topics, each with its name and kind.
func (p Policy) Skips(all iter.Seq2[string, Kind]) (s Skips) {
	c, err := compile(p)
	if err != nil {
		return s // such a policy cannot be stored
	}
	var lacking Kind
	for name, kind := range all {
		isTopic, lacks := kind == 0 && c.kinds&queues != 0, kind&scopes[p.ApplyTo]&^c.kinds != 0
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
