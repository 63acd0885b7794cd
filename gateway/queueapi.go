package gateway

import (
	"net/http"
	"sync"

	"github.com/polylog-broker/polylog/gateway/queueapi"
)

// queueHandler serves the calls of `polylog queue` while the node is ready for clients.
func (g *Gateway) queueHandler() http.Handler {
	handler := sync.OnceValue(func() http.Handler {
		return &queueapi.Handler{Queues: g.views.queues, Users: g.newUsers(), Logf: printer(g.log, "http")}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := g.ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		handler().ServeHTTP(w, r)
	})
}
