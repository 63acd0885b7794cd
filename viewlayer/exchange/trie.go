package exchange

// node is a node of the trie that holds the bindings of one exchange. It never changes. A nil node
// is an empty trie; every other node has a target or a child.
type node struct {
	children frozen[*node]
	targets  frozen[target] // of the bindings whose path ends here, by the destination's id
	// star and hash repeat the children "*" and "#", which saves topic matching two look-ups a word.
	star, hash *node
}

// target is a destination with the number of bindings that lead to it from one node.
type target struct {
	*destination
	count int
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

// changed returns a trie in which delta more bindings lead to a destination at the end of a path.
// It copies only the nodes on that path.
func (n *node) changed(p path, d *destination, delta int) *node {
	var c node
	if n != nil {
		c = *n
	}
	if len(p) > 0 {
		c.children = withNode(c.children, p[0], c.children.get(p[0]).changed(p[1:], d, delta))
		c.star, c.hash = c.children.get("*"), c.children.get("#")
	} else if count := c.targets.get(d.id).count + delta; count > 0 {
		c.targets = c.targets.with(d.id, target{d, count})
	} else {
		c.targets = c.targets.without(d.id)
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
