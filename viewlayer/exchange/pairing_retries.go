package exchange

import (
	"fmt"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
)

// A Kafka consumer's retry and dead-letter topics often match the pattern of the topic that it
// reads. Pairing them would give one service's private copies to the queues of all others.

func looksLikeRetries(name string) bool { return eventtopic.RetryOrigins(name) != nil }

// retryFinder recognizes such topics for one pairing.
type retryFinder struct {
	r *Router
	p *pairing
	// events returns the keys that queues are bound with. Those name events, whatever they look like.
	events func() map[string]bool
}

func (r *Router) retriesOf(p *pairing) retryFinder {
	return retryFinder{r, p, sync.OnceValue(func() map[string]bool {
		keys := map[string]bool{}
		for _, b := range r.BindingsFrom(p.namespace, p.Exchange) {
			keys[b.Key] = keys[b.Key] || r.leadsToQueues(&b)
		}
		return keys
	})}
}

// has reports whether a name is that of an event topic's retry or dead-letter topic.
func (f retryFinder) has(name string) bool {
	return f.p.TopicPer == perKey && slices.ContainsFunc(eventtopic.RetryOrigins(name), f.isEvent) && !f.events()[name]
}

func (f retryFinder) isEvent(name string) bool {
	t, err := f.r.topics.Find(f.p.namespace, name)
	return f.events()[name] || err == nil && (f.r.PairedWith(t) == f.p.Exchange || f.p.claims(name) && !t.IsDeclared())
}

// expects is like has for a new topic. Spring may create the retry topics before the event topic.
func (f retryFinder) expects(name string) bool {
	origin := eventtopic.SpringRetryOrigin(name)
	return f.has(name) || origin != "" && f.p.claims(origin) && !f.events()[name]
}

func routedRetriesWarning(name string) string {
	return fmt.Sprintf("topic %q looks like a retry or dead-letter topic, whose records other services' queues can get too; "+
		"if so, reset its route.exchange and set route.warn=false", name)
}
