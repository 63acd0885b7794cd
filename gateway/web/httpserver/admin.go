// Package httpserver is the broker's HTTP server. It serves the web UI, Prometheus metrics at
// /metrics, the /healthz and /readyz probes, and optional profiles.
//
// Connections are limited in number and duration. /api/ requires user credentials. /queue/,
// /topic/, /group/ and /metrics/* accept credentials or a secret. /backup and node removal
// require a secret. All other routes are unauthenticated and expose no messages.
package httpserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/transport/proxyprotocol"
	"github.com/polylog-broker/polylog/gateway/web/http10"
	"github.com/polylog-broker/polylog/gateway/web/webui"
	"github.com/polylog-broker/polylog/logstore/logging"
)

// Options configures a Server.
type Options struct {
	About   About
	Metrics http.Handler
	// ObjectMetrics serves GET /metrics/per-object and /metrics/detailed. It may be nil.
	ObjectMetrics http.HandlerFunc
	// Connections limits the open connections. 0 means ConnectionsMax.
	Connections int
	// Health returns why the process should be restarted, or nil.
	Health func() error
	// Live is like Health, but ignores what a restart does not fix. It serves /healthz?damage=ignore.
	// If it is nil, Health is used.
	Live func() error
	// Ready returns why no clients should be sent here now, or nil.
	Ready func() error
	Pprof bool
	// Cluster serves /cluster and the paths below it. It may be nil.
	Cluster http.Handler
	// Queue serves POST below /queue/. It may be nil.
	Queue http.Handler
	// Topic serves POST below /topic/ and /group/. It may be nil.
	Topic http.Handler
	// API serves all requests below /api/. It may be nil.
	API http.HandlerFunc
	// Backup serves GET /backup, and sets its own deadlines. It may be nil.
	Backup http.HandlerFunc
	// SingleSignOn returns the web UI's identity provider settings. It may be nil.
	SingleSignOn func() webui.SingleSignOn
	// Logger receives the log lines. It may be nil.
	Logger *slog.Logger
}

// Server answers HTTP requests on its listeners.
type Server struct {
	http    http.Server
	log     logging.Printer
	serving sync.WaitGroup
	abort   func() // closes the listeners and all connections
}

const (
	readTimeout    = 5 * time.Second // for reading a request
	writeTimeout   = 30 * time.Second
	profileTimeout = 15 * time.Minute // the longest profile that a client may request
	queueTimeout   = 15 * time.Minute // a redrive may move millions of messages
	idleTimeout    = time.Minute
	// headerBytes is large enough for a 64 KiB token, even as a base64-encoded password.
	headerBytes = 96 << 10
	urlBytes    = 20 << 10
)

// Start serves on the listener until Close.
func Start(ln net.Listener, o Options) *Server {
	mux := http.NewServeMux()
	webui.Handle(mux, bounded(writeTimeout, index(o)), o.SingleSignOn)
	mux.Handle("GET /metrics", bounded(writeTimeout, o.Metrics.ServeHTTP))
	mux.Handle("GET /healthz", bounded(writeTimeout, answerHealth(o)))
	mux.Handle("GET /readyz", bounded(writeTimeout, answer(o.Ready)))
	if o.ObjectMetrics != nil {
		mux.Handle("GET /metrics/per-object", bounded(writeTimeout, o.ObjectMetrics))
		mux.Handle("GET /metrics/detailed", bounded(writeTimeout, o.ObjectMetrics))
	}
	if o.Cluster != nil {
		mux.Handle("/cluster", bounded(writeTimeout, o.Cluster.ServeHTTP))
		mux.Handle("/cluster/", bounded(writeTimeout, o.Cluster.ServeHTTP))
	}
	if o.Queue != nil {
		mux.Handle("POST /queue/", bounded(queueTimeout, o.Queue.ServeHTTP))
	}
	if o.Topic != nil {
		mux.Handle("POST /topic/", bounded(writeTimeout, o.Topic.ServeHTTP))
		mux.Handle("POST /group/", bounded(writeTimeout, o.Topic.ServeHTTP))
	}
	if o.Backup != nil {
		mux.Handle("GET /backup", o.Backup)
	}
	if o.Pprof {
		handleProfiles(mux)
	}
	return start(ln, withAPI(o.API, mux), o)
}

// StartOnly serves a single handler, with the same limits as Start. It uses only Connections and
// the loggers from the options.
func StartOnly(ln net.Listener, handler http.Handler, o Options) *Server {
	return start(ln, withAPI(nil, bounded(writeTimeout, handler.ServeHTTP)), o)
}

func start(ln net.Listener, handler http.Handler, o Options) *Server {
	s := &Server{log: logging.To(o.Logger)}
	conns := newConnections(o.Connections)
	s.http = http.Server{
		Handler: conns.serve(withClientAddress(handler)), ConnContext: conns.open, ConnState: conns.changed,
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: headerBytes,
	}
	if o.Logger != nil {
		s.http.ErrorLog = slog.NewLogLogger(withoutProbes{o.Logger.Handler()}, slog.LevelWarn)
	}
	s.abort = http10.Guard(&s.http)
	s.Serve(ln)
	return s
}

// Serve serves an additional listener until Close.
func (s *Server) Serve(ln net.Listener) {
	s.serving.Go(func() {
		if err := s.http.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			s.log.Errorf("the HTTP server has stopped: %v", err)
		}
	})
}

// withClientAddress replaces a trusted HTTP proxy's address with that of its client.
func withClientAddress(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		client, err := proxyprotocol.ClientOf(r.Context().Value(connKey{}).(net.Conn), r.Header.Values("X-Forwarded-For"))
		if err != nil {
			w.Header().Set("Connection", "close")
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r.RemoteAddr = client.String()
		next.ServeHTTP(w, r)
	}
}

// withAPI serves /api/ before the mux, which would redirect the paths of names such as "..".
func withAPI(api http.HandlerFunc, mux http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if len(r.RequestURI) > urlBytes {
			http.Error(w, "the URL is too long", http.StatusRequestHeaderFieldsTooLarge)
		} else if api != nil && strings.HasPrefix(r.URL.Path, "/api/") {
			bounded(writeTimeout, api)(w, r)
		} else {
			mux.ServeHTTP(w, r)
		}
	}
}

// bounded wraps a handler with a deadline that starts when the handler is called.
func bounded(limit time.Duration, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		until, c := time.Now().Add(limit), http.NewResponseController(w)
		if err := errors.Join(c.SetReadDeadline(until), c.SetWriteDeadline(until)); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		serve(w, r)
	}
}

// answer responds with "ok", or with status 503 and the error.
func answer(why func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err := why(); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintln(w, err) // it fails only if the client is gone
			return
		}
		fmt.Fprintln(w, "ok") // it fails only if the client is gone
	}
}

// answerHealth serves /healthz. Its option is a query parameter and not a separate path, so that
// the same probe works with older releases.
func answerHealth(o Options) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if o.Live != nil && r.URL.Query().Get("damage") == "ignore" {
			answer(o.Live)(w, r)
		} else {
			answer(o.Health)(w, r)
		}
	}
}

// Close waits for the requests in progress until ctx ends, and returns once the server has stopped.
func (s *Server) Close(ctx context.Context) {
	if err := s.http.Shutdown(ctx); err != nil {
		s.abort() // the grace period is over, so close the remaining connections
	}
	s.serving.Wait()
}
