package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/admin"
	"github.com/polylog-broker/polylog/gateway/internal/api/confluent"
	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/restored"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

// registry is the HTTP side of the schema registry.
type registry struct {
	sockets map[string]net.Listener // by name; nil for one that is off
	server  *admin.Server           // nil until a socket is served
	api     *confluent.API
}

func (g *Gateway) openSchemas() {
	g.views.schemas = schema.Open(schema.Options{Store: g.store, Now: g.now, After: time.After, NewID: func() [16]byte { return randomID() }})
	g.views.topics.AttachSchemas(g.views.schemas)
}

// skipLostSchemaIDs keeps a restored log from giving out the ids of schemas that it has lost.
func (g *Gateway) skipLostSchemaIDs(ctx context.Context) error {
	dir := g.plan.store.Dir
	if !restored.IsMarked(dir) {
		return nil
	}
	err := g.views.schemas.SkipLostIDs(ctx)
	if errors.As(err, new(*logstore.DiskFullError)) { // only consumers can make room, so the node must start
		g.log.Warn("the ids of schemas that the restore has lost may be given out again until the next start", zap.Error(err))
		return nil
	} else if err != nil {
		return err
	}
	g.log.Info("the log was restored, so new schemas get ids above those that it may have lost")
	return restored.Clear(dir)
}

func (g *Gateway) openRegistrySockets(b *binder) {
	const name = "schemas"
	c := g.opts.Config
	g.registry.sockets = map[string]net.Listener{name: g.behindProxies(b.listen(name, c.Schemas.Listen, c.Source("schemas.listen")))}
	if ln := b.listen(name+tlsSuffix, c.Schemas.ListenTLS, c.Source("schemas.listen_tls")); ln != nil {
		g.registry.sockets[name+tlsSuffix] = httpsListener{g.behindProxies(ln), g.certs.http}
	}
}

// serveRegistry starts to answer on the registry's sockets, unless it has done so.
func (g *Gateway) serveRegistry() {
	r := &g.registry
	if r.server != nil {
		return
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if !g.opened.Load() {
			confluent.WriteError(w, httpcall.Refuse(http.StatusServiceUnavailable, "the broker is starting"))
			return
		}
		r.api.ServeHTTP(w, request)
	})
	for _, ln := range r.sockets {
		if ln != nil && r.server == nil {
			r.server = admin.StartOnly(ln, handler, admin.Options{Logger: partLogger(g.log, "schemas"), Connections: g.httpConnectionsMax()})
		} else if ln != nil {
			r.server.Serve(ln)
		}
	}
}
