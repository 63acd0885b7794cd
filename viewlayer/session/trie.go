package session

import (
	"bytes"
	"strings"
)

// trie maps filter patterns to values, and finds those that match a topic. The zero value is empty.
type trie[V any] struct {
	value *V
	level string
	// Most nodes have one child, and a map for each would double the memory of an idle client.
	first  *trie[V]
	others map[string]*trie[V]
}

func (t *trie[V]) child(level []byte) *trie[V] {
	if t.first != nil && t.first.level == string(level) {
		return t.first
	}
	if len(t.others) == 0 {
		return nil
	}
	return t.others[string(level)]
}

// node returns the node of a pattern, which it adds if necessary.
func (t *trie[V]) node(pattern string) *trie[V] {
	for level := range strings.SplitSeq(pattern, "/") {
		c := t.child([]byte(level))
		if c == nil {
			c = &trie[V]{level: level}
			switch {
			case t.first == nil:
				t.first = c
			case t.others == nil:
				t.others = map[string]*trie[V]{level: c}
			default:
				t.others[level] = c
			}
		}
		t = c
	}
	return t
}

// remove removes the value of a pattern, and the nodes that no longer lead to any value.
func (t *trie[V]) remove(pattern string) {
	level, rest, more := strings.Cut(pattern, "/")
	c := t.child([]byte(level))
	switch {
	case c == nil:
		return
	case more:
		c.remove(rest)
	default:
		c.value = nil
	}
	switch {
	case !c.isEmpty():
	case c == t.first:
		t.first = nil
	default:
		delete(t.others, level)
	}
}

func (t *trie[V]) isEmpty() bool { return t.value == nil && t.first == nil && len(t.others) == 0 }

var oneLevel, allLevels = []byte("+"), []byte("#")

// match appends the values whose patterns match a topic. A wildcard does not match a first level
// that begins with '$' (MQTT 5, 4.7.2).
func (t *trie[V]) match(found []*V, topic []byte) []*V {
	return t.matchLevels(found, topic, true, topic[0] != '$')
}

func (t *trie[V]) matchLevels(found []*V, rest []byte, more, wildcards bool) []*V {
	if c := t.child(allLevels); c != nil && wildcards {
		found = append(found, c.value)
	}
	if !more {
		if t.value != nil {
			found = append(found, t.value)
		}
		return found
	}
	level, end := rest, bytes.IndexByte(rest, '/')
	if end >= 0 {
		level, rest = rest[:end], rest[end+1:]
	}
	if c := t.child(level); c != nil {
		found = c.matchLevels(found, rest, end >= 0, true)
	}
	if c := t.child(oneLevel); c != nil && wildcards {
		found = c.matchLevels(found, rest, end >= 0, true)
	}
	return found
}
