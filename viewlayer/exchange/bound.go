package exchange

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// IsBound reports whether an exchange has a binding to the topic.
func (r *Router) IsBound(t *topic.Topic) bool { return len(r.bindingsOf(idText(t.ID))) > 0 }

// AfterUnbound calls f once when the topic may have no binding any more. The topic's deletion calls
// it at the latest. A change through another node needs Follow. f runs under the router's lock, so
// it must not block or call the router.
func (r *Router) AfterUnbound(t *topic.Topic, f func()) {
	r.inspect(func(m *mirror) {
		if d := m.destinations[idText(t.ID)]; d != nil {
			d.afterUnbound = append(d.afterUnbound, f)
		} else {
			f()
		}
	})
}

// forget drops a destination, and tells those who wait for that.
func (m *mirror) forget(d *destination) {
	delete(m.destinations, d.id)
	for _, f := range d.afterUnbound {
		f()
	}
	d.afterUnbound = nil
}

// Follow takes in the changes of other nodes as they come, until ctx ends or the store closes.
func (r *Router) Follow(ctx context.Context) {
	for err := logstore.ErrWatchLagged; errors.Is(err, logstore.ErrWatchLagged); {
		changes := r.store.Watch(versionKey)
		for err = nil; err == nil; _, err = changes.Next(ctx) {
			r.Refresh()
		}
		changes.Stop()
	}
}
