package exchange

// node is a node of the trie that holds the bindings of one exchange. It is immutable. A nil node
// is an empty trie; every other node has a target or a child.
type node struct {
	children frozen[*node]
	targets  frozen[target] // the targets of the bindings whose path ends here, by their keys
	// star and hash cache the children "*" and "#", which saves topic matching two lookups per word.
	star, hash *node
	// selecting caches the child selectingStep.
	selecting *node
}

// hasBindings reports whether the node's path is that of a binding's key or headers.
func (n *node) hasBindings() bool { return n.targets.len() > 0 || n.selecting != nil }

// target is a destination with the number of bindings that lead to it from one node.
type target struct {
	*destination
	condition *condition // nil if the bindings have none
	key       string
	count     int
}

// newTarget returns the target of the binding with a key. Unconditional bindings share one.
func newTarget(bindingKey string, d *destination, c *condition) target {
	if c == nil {
		return target{destination: d, key: d.id}
	}
	return target{destination: d, condition: c, key: bindingKey}
}

// path leads from the root of a trie to the node that holds a binding.
type path []string

// paths returns where a binding lies in the trie of an exchange of this type, or an *ArgumentError
// if the type does not allow the binding.
func (t Type) paths(b *Binding) ([]path, error) {
	switch t {
	case Direct:
		return []path{{b.Key}}, nil
	case Fanout, Random, FederationUpstream:
		return []path{{}}, nil
	case Topic:
		return []path{topicPath(b.Key)}, nil
	case Headers:
		return headerPaths(b.Arguments)
	case ConsistentHash:
		_, err := parseWeight(b.Key)
		return []path{{b.Key}}, err
	}
	return nil, &TypeError{t}
}

// changed returns a trie in which delta more bindings lead to a target at the end of a path.
// It copies only the nodes on that path.
func (n *node) changed(p path, t target, delta int) *node {
	var c node
	if n != nil {
		c = *n
	}
	if len(p) > 0 {
		c.children = withNode(c.children, p[0], c.children.get(p[0]).changed(p[1:], t, delta))
		c.star, c.hash = c.children.get("*"), c.children.get("#")
		c.selecting = c.children.get(selectingStep)
	} else if t.count = c.targets.get(t.key).count + delta; t.count > 0 {
		c.targets = c.targets.with(t.key, t)
	} else {
		c.targets = c.targets.without(t.key)
	}
	if c.children.len()+c.targets.len() == 0 {
		return nil
	}
	return &c
}

// withNode sets a key to a node, or removes the key if the node is nil.
func withNode(nodes frozen[*node], key string, n *node) frozen[*node] {
	if n == nil {
		return nodes.without(key)
	}
	return nodes.with(key, n)
}
