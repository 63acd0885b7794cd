package exchange

import "strings"

// topicPath splits a pattern into its words. As in RabbitMQ, the empty text has no words, while
// "." has two empty ones.
func topicPath(pattern string) path {
	if pattern == "" {
		return nil
	}
	return strings.Split(pattern, ".")
}

// topicMatcher runs a trie of patterns as a nondeterministic automaton. It visits a node at most
// once for each word, so that patterns like "#.a.#.a.#" cause no backtracking.
type topicMatcher struct {
	active, previous []*node    // the nodes that match the words so far, except "#" nodes
	hashes           set[*node] // the "#" nodes that were reached: they match all further words
}

// match adds the nodes whose patterns match a routing key to found.
func (m *topicMatcher) match(root *node, key string, found *set[*node]) {
	m.enter(root)
	for more := key != ""; more; {
		var word string
		word, key, more = strings.Cut(key, ".")
		m.previous, m.active = append(m.active, m.hashes.list...), m.previous[:0]
		for _, n := range m.previous {
			m.enter(n.star)
			if word != "*" && word != "#" { // those children are wildcards, and are entered as such
				m.enter(n.children.get(word))
			}
		}
		clear(m.previous)
	}
	m.active = append(m.active, m.hashes.list...)
	for _, n := range m.active {
		if n.hasBindings() {
			found.add(n)
		}
	}
	clear(m.active)
	m.active = m.active[:0]
	m.hashes.reset()
}

// enter activates a node, and the "#" nodes right below it, which may match no word at all.
func (m *topicMatcher) enter(n *node) {
	if n == nil {
		return
	}
	m.active = append(m.active, n)
	for n.hash != nil && m.hashes.add(n.hash) {
		n = n.hash
	}
}
