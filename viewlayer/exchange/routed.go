package exchange

import (
	"maps"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// routedTopics knows which exchanges the topics name as their route.exchange. It lists a namespace
// once and then follows the changes, so that deleting many exchanges does not relist all topics.
type routedTopics struct {
	mu          sync.Mutex
	byNamespace map[string]*topicRoutes
}

type topicRoutes struct {
	position  uint64            // the position in the journal
	exchanges map[string]string // by the name of the topic
}

// isRoutedTo reports whether an exchange is the route.exchange of a topic.
func (r *Router) isRoutedTo(x *exchange) (bool, error) {
	all := &r.routed
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byNamespace == nil {
		all.byNamespace = map[string]*topicRoutes{}
	}
	routes := all.byNamespace[x.Namespace]
	if routes == nil {
		routes = &topicRoutes{}
		all.byNamespace[x.Namespace] = routes
	}
	if err := routes.update(r.topics, x.Namespace); err != nil {
		return false, err
	}
	for _, name := range routes.exchanges {
		if name == x.Name {
			return true, nil
		}
	}
	return false, nil
}

func (rs *topicRoutes) update(topics *topic.Catalog, namespace string) error {
	changed, position, complete := topics.Journal().Since(rs.position, namespace)
	if !complete {
		all, err := topics.List(namespace)
		if err != nil {
			return err
		}
		rs.exchanges = map[string]string{}
		for _, t := range all {
			rs.note(t)
		}
	}
	for _, name := range changed {
		delete(rs.exchanges, name)
		if t, err := topics.Find(namespace, name); err == nil {
			rs.note(t)
		} else if !errtype.Is[*topic.UnknownError](err) {
			return err
		}
	}
	rs.position = position
	return nil
}

func (rs *topicRoutes) note(t *topic.Topic) {
	if t.IsRouted() {
		rs.exchanges[t.Name] = t.Config[topic.ConfigRouteExchange]
	}
}

// forgetRoutes drops what is known of the namespaces without exchanges, such as deleted vhosts.
func (r *Router) forgetRoutes() {
	all := &r.routed
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byNamespace, func(namespace string, _ *topicRoutes) bool {
		return r.store.Count(exchangeKey(namespace, "")) == 0
	})
}
