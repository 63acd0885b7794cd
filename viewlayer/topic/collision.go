package topic

import "strings"

// FindColliding returns the name of a topic that differs from name only by '.' and '_', which
// Kafka's metrics cannot tell apart. It only tries spellings that begin some topic's name.
func (c *Catalog) FindColliding(namespace, name string) (other string, found bool) {
	base := namespaced(topicPrefix, namespace, "")
	for prefixes := []string{""}; len(prefixes) > 0; {
		prefix := prefixes[len(prefixes)-1]
		prefixes = prefixes[:len(prefixes)-1]
		rest := name[len(prefix):]
		sign := strings.IndexAny(rest, "._")
		if sign < 0 {
			if _, exists := c.store.Get(base + prefix + rest); exists && prefix+rest != name {
				return prefix + rest, true
			}
			continue
		}
		prefix += rest[:sign]
		if key, _, _ := c.store.Seek(base + prefix); strings.HasPrefix(key, base+prefix) {
			prefixes = append(prefixes, prefix+".", prefix+"_")
		}
	}
	return "", false
}
