package gateway

import (
	"net/http"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/queueapi"
)

// serveQueue answers the calls of `polylog queue` while the node is ready for clients.
func (g *Gateway) serveQueue(w http.ResponseWriter, r *http.Request) {
	if err := g.ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	g.log.Info("a queue command was called", zap.String("client", r.RemoteAddr), zap.String("call", r.URL.RequestURI()))
	queueapi.Serve(g.views.queues, w, r)
}
