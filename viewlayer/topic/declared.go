package topic

// IsDeclared reports whether queue.declare made or adopted the topic, as a queue or as a stream.
func (t *Topic) IsDeclared() bool { return !t.IsReadOnly() && (t.IsQueue() || t.Arguments != nil) }

// HasDeclared reports whether a namespace has at least so many declared topics.
func (c *Catalog) HasDeclared(namespace string, least int64) (bool, error) {
	// Counting keys is much cheaper than looking at the topics.
	if int64(c.store.Count(namespaced(topicPrefix, namespace, ""))) < least {
		return false, nil
	}
	all, err := c.List(namespace)
	for _, t := range all {
		if t.IsDeclared() {
			least--
		}
	}
	return least <= 0, err
}
