package server

import (
	"context"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/gateway/web/httpserver"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/viewlayer/schema"
)

type registry struct {
	sockets map[string]net.Listener // keyed by name; nil for a disabled listener
	server  *httpserver.Server      // nil until a socket is served
	api     *confluent.API
}

func (g *Gateway) openSchemas() {
	g.views.schemas = schema.Open(schema.Options{
		Store: g.store, Now: g.now, After: time.After, NewID: func() [16]byte { return randomID() }, IsMigrating: g.isMigratingFromKafka,
	})
	g.views.topics.AttachSchemas(g.views.schemas)
}

// originKey holds the restored.Origin of the directory in which a single node last started. A
// cluster needs no such key: its log is copied between directories, and is rolled back only by a
// recovery, which leaves a marker.
const originKey = "gateway/origin"

// skipLostSchemaIDs keeps a restored log from reusing the ids of the schemas that it has lost.
func (g *Gateway) skipLostSchemaIDs(ctx context.Context) error {
	dir := g.plan.store.Dir
	last, _ := g.store.Get(originKey)
	origin := restored.Origin(dir)
	isElsewhere := !g.store.IsFollowing() && origin != "" && origin != string(last)
	isRestored := restored.IsMarked(dir) || isElsewhere && last != nil
	absence := restored.Absence(dir, g.now())
	mayLack := isRestored || absence > 0
	var err error
	if isRestored {
		err = g.views.schemas.SkipLostIDs(ctx)
	} else if absence > 0 {
		err = g.views.schemas.SkipIDsOf(ctx, absence)
	}
	if err == nil && isElsewhere {
		_, err = g.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(originKey, []byte(origin))}, FreesSpace: true})
	}
	if errtype.Is[*logstore.DiskFullError](err) { // only consumers can free space, so the node must start
		if mayLack {
			g.log.Warn("cannot advance the schema IDs after the restore, because the disk is "+
				"full; IDs of lost schemas may be reused until the next start", zap.Error(err))
		}
		return nil
	} else if err != nil || !mayLack {
		return err
	}
	if isRestored {
		g.log.Info("the log was restored or copied; advancing the schema IDs so that those of lost schemas are not reused")
	}
	return restored.Clear(dir)
}

func (g *Gateway) openRegistrySockets(b *binder) {
	const name = "schemas"
	c := g.opts.Config
	g.registry.sockets = map[string]net.Listener{name: g.behindHTTPProxies(b.listen(name, c.Schemas.Listen, c.Source("schemas.listen")))}
	if ln := b.listen(name+tlsSuffix, c.Schemas.ListenTLS, c.Source("schemas.listen_tls")); ln != nil {
		g.registry.sockets[name+tlsSuffix] = httpsListener{g.behindHTTPProxies(ln), g.certs.http}
	}
}

// serveRegistry starts serving the registry's sockets, unless they are already served.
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
		if g.refusesChange(request) {
			confluent.WriteError(w, httpcall.Refuse(http.StatusServiceUnavailable, sealedText))
			return
		}
		r.api.ServeHTTP(w, request)
	})
	for _, ln := range r.sockets {
		if ln != nil && r.server == nil {
			r.server = httpserver.StartOnly(ln, handler, httpserver.Options{Logger: partLogger(g.log, "schemas"), Connections: g.httpConnectionsMax()})
		} else if ln != nil {
			r.server.Serve(ln)
		}
	}
}
