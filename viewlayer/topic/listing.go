package topic

import (
	"slices"
	"strings"
)

// listed is a topic from the last result of All. The next scan recognizes an unchanged topic by the
// address of its stored value, which is much faster than a lookup by name.
type listed struct {
	raw   *byte
	topic *Topic
}

// List returns the topics of a namespace in the order of their names.
func (c *Catalog) List(namespace string) ([]*Topic, error) {
	return c.scan(namespaced(topicPrefix, namespace, ""))
}

// All returns the topics of all namespaces.
func (c *Catalog) All() ([]*Topic, error) {
	all, err := c.scan(topicPrefix)
	listing := make([]listed, len(all))
	for i, t := range all {
		listing[i] = listed{&t.raw[0], t}
	}
	c.listing.Store(&listing)
	return all, err
}

func (c *Catalog) scan(prefix string) (all []*Topic, err error) {
	var earlier []listed
	if l := c.listing.Load(); l != nil {
		earlier = *l
	}
	all = make([]*Topic, 0, c.store.Count(prefix))
	c.store.Scan(prefix, func(key string, raw []byte) bool {
		isNext := func() bool { return len(earlier) > 0 && len(raw) > 0 && earlier[0].raw == &raw[0] }
		if !isNext() {
			i, _ := slices.BinarySearchFunc(earlier, key, func(l listed, key string) int { return strings.Compare(l.topic.key, key) })
			earlier = earlier[i:]
		}
		if isNext() {
			all, earlier = append(all, earlier[0].topic), earlier[1:]
		} else if p, ok := splitKey(key); ok {
			var t *Topic
			t, err = c.Find(p.namespace, p.name)
			if _, isDeleted := err.(*UnknownError); isDeleted { // the topic was deleted since the scan began
				err = nil
			} else if err == nil {
				all = append(all, t)
			}
		}
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}
