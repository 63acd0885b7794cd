package topic

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
)

// Changes lets periodic work follow the topics of all namespaces without listing them again. It
// belongs to one goroutine.
type Changes struct {
	catalog *Catalog
	feed    *prefix.Feed
}

// NewChanges returns Changes that begin with the first Poll.
func (c *Catalog) NewChanges() *Changes { return &Changes{c, prefix.NewFeed(c.store, topicPrefix)} }

// Poll visits the topics that any node has created, changed or deleted since the last call. The key
// identifies the namespace and name, and t is nil if no readable topic has that name. The first
// call, and a call that has missed changes, calls restart and then visits all topics.
func (c *Changes) Poll(restart func(), visit func(key string, t *Topic)) {
	c.feed.Poll(restart, func(e logstore.Event) {
		if p, ok := splitKey(e.Key); ok {
			t, _ := c.catalog.Find(p.namespace, p.name) // every use of the topic reports the error
			visit(e.Key, t)
		}
	})
}

// Stop frees the Changes. A later Poll restarts them.
func (c *Changes) Stop() { c.feed.Stop() }
