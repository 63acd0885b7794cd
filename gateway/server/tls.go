package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// tlsSuffix is appended to the protocol in a TLS listener's name, and to "listen" in its setting.
const tlsSuffix = "_tls"

// reloadEvery is how often the certificate files are checked for changes.
const reloadEvery = time.Second

// revocationsCopy is the copy of the newest revocation lists, below the data directory. It has its
// own directory, because the modification times of the top-level files show how long the node was
// stopped.
const revocationsCopy = "crl/newest.pem"

type tlsPlan struct {
	config.TLS
	nodes config.ClusterTLS
}

func (p *tlsPlan) clientFiles() certs.Files {
	return certs.Files{
		Cert: certs.File{Setting: "tls.cert", Path: p.Cert}, Key: certs.File{Setting: "tls.key", Path: p.Key},
		Authorities: certs.File{Setting: "tls.client_ca", Path: p.ClientCA}, Revocations: certs.File{Setting: "tls.crl", Path: p.CRL},
	}
}

func (p *tlsPlan) nodeFiles() certs.Files {
	files := p.clientFiles()
	files.Authorities, files.Revocations = certs.File{Setting: "cluster.tls_ca", Path: p.nodes.CA}, certs.File{}
	if p.nodes.Cert != "" {
		files.Cert = certs.File{Setting: "cluster.tls_cert", Path: p.nodes.Cert}
		files.Key = certs.File{Setting: "cluster.tls_key", Path: p.nodes.Key}
	}
	return files
}

func (p *tlsPlan) clientAuth() tls.ClientAuthType {
	switch {
	case p.RequireClient:
		return tls.RequireAndVerifyClientCert
	case p.ClientCA != "":
		return tls.VerifyClientCertIfGiven
	}
	return tls.NoClientCert
}

// certificates are a process's certificates. They outlive a Gateway, so that a node that rejoins
// its cluster is not stopped by files that have become unusable meanwhile.
type certificates struct {
	clients, http *certs.Server       // nil without a TLS listener
	nodes         cluster.Credentials // nil without cluster.tls
	sources       []*certs.Source
	close         func() // stops watching the files
}

// openCertificates reads the files that the configuration needs, and reloads them until close is
// called.
func openCertificates(c *config.Config, log *zap.Logger) (*certificates, error) {
	p, cs := newPlan(c), &certificates{}
	open := func(files certs.Files) (*certs.Source, error) {
		s, err := certs.OpenKeeping(files, filepath.Join(c.Data, revocationsCopy), partLogger(log, "tls"), time.Now())
		cs.sources = append(cs.sources, s)
		return s, err
	}
	if p.https.addr != "" || c.Schemas.ListenTLS != "" || slices.ContainsFunc(p.listeners, func(l listenerPlan) bool { return l.tls && l.addr != "" }) {
		s, err := open(p.tls.clientFiles())
		if err != nil {
			return nil, err
		}
		cs.clients = &certs.Server{Source: s, ClientAuth: p.tls.clientAuth(), NameFrom: p.tls.NameFrom, Timeout: p.tls.HandshakeTimeout}
		cs.http = &certs.Server{Source: s}
	}
	switch {
	case !p.tls.nodes.Enabled || !c.Clustered():
	case p.tls.nodes.CA == "":
		var err error
		if cs.nodes, err = cluster.DeriveCredentials(c.Cluster.Name, c.Cluster.Secret); err != nil {
			return nil, err
		}
	default:
		s, err := open(p.tls.nodeFiles())
		if err != nil {
			return nil, err
		}
		cs.nodes = func() (*tls.Certificate, *x509.CertPool) {
			set := s.Current()
			return set.Certificate, set.Authorities
		}
		if c.Cluster.Listen != "" {
			if err := cluster.CheckCertificate(cs.nodes()); err != nil {
				return nil, fmt.Errorf("the other nodes would refuse %s, which must be a server certificate from cluster.tls_ca: %w", p.tls.nodeFiles().Cert.Path, err)
			}
		}
	}
	cs.follow(outgoingFiles(c), partLogger(log, "tls"))
	return cs, nil
}

// outgoingFiles returns a function for each CA file and client certificate of the login backends,
// the token issuers and the remotes. Each function reads its files, and returns why they are
// unusable.
func outgoingFiles(c *config.Config) (reloads []func() error) {
	authorities := []certs.File{{Setting: "logins.ca", Path: c.Logins.CA}, {Setting: "oauth.ca", Path: c.OAuth.CA}}
	pairs := [][2]certs.File{{{Setting: "logins.cert", Path: c.Logins.Cert}, {Setting: "logins.key", Path: c.Logins.Key}}}
	for _, issuer := range c.OAuthIssuers {
		authorities = append(authorities, certs.File{Setting: "oauth.issuers", Path: issuer.CA})
	}
	for _, r := range c.Remotes {
		authorities = append(authorities, certs.File{Setting: "remotes", Path: r.CA})
		pairs = append(pairs, [2]certs.File{{Setting: "remotes", Path: r.Cert}, {Setting: "remotes", Path: r.Key}})
	}
	for _, f := range authorities {
		if f.Path != "" {
			trust, _ := certs.OpenTrust(f, new(tls.Config))
			reloads = append(reloads, trust.Reload)
		}
	}
	for _, p := range pairs {
		if p[0].Path != "" {
			reloads = append(reloads, (&certs.Identity{Cert: p[0], Key: p[1]}).Reload)
		}
	}
	return reloads
}

// logIfUnusable logs each new error of reload until ctx ends, even while nothing needs the files.
func logIfUnusable(ctx context.Context, reload func() error, log *slog.Logger) {
	last := reload()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reloadEvery):
		}
		err := reload()
		if err != nil && (last == nil || err.Error() != last.Error()) {
			log.Error("cannot reload a CA file or a client certificate; still using the previous one", "error", err)
		}
		last = err
	}
}

func (cs *certificates) follow(outgoing []func() error, log *slog.Logger) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	cs.close = func() {
		cancel()
		wg.Wait()
	}
	for _, reload := range outgoing {
		wg.Go(func() { logIfUnusable(ctx, reload, log) })
	}
	for _, s := range cs.sources {
		wg.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-time.After(reloadEvery):
					s.Refresh(time.Now())
				}
				if cs.clients != nil && cs.clients.Source == s {
					cs.clients.CloseRevoked()
				}
			}
		})
	}
}

// ofNode returns cluster.Options.TLS.
func (cs *certificates) ofNode() cluster.Credentials {
	if cs == nil {
		return nil
	}
	return cs.nodes
}

// useCertificates uses the certificates that Serve has loaded. Without them it loads its own, which
// Close releases.
func (g *Gateway) useCertificates() (err error) {
	if g.certs = g.opts.certs; g.certs == nil {
		g.certs, err = openCertificates(g.opts.Config, g.log)
	}
	return err
}

func (g *Gateway) releaseCertificates() {
	if g.certs != nil && g.opts.certs == nil {
		g.certs.close()
	}
}

// handshaker returns the function that performs a listener's TLS handshakes. That function closes
// the connection and returns nil if a handshake fails.
func (g *Gateway) handshaker(l *listener) func(context.Context, net.Conn) net.Conn {
	log := partLogger(g.log, l.name)
	return func(ctx context.Context, raw net.Conn) net.Conn {
		conn, err := g.certs.clients.Accept(ctx, raw)
		if err == nil {
			return conn
		}
		l.handshakesFailed.Add(1)
		if revoked, is := errors.AsType[*certs.RevokedError](err); is {
			host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
			protocol, _, _ := strings.Cut(l.name, "_")
			trail := audit.Trail{Log: g.audit, Actor: audit.Actor{User: revoked.User(g.certs.clients.NameFrom), Address: host, Protocol: protocol}}
			trail.Add(audit.Event{Action: "login", Outcome: audit.Refused, Details: audit.Details{"reason": err.Error()}, Mode: audit.Bounded})
		}
		if errors.Is(err, certs.ErrLeft) {
			log.Debug(err.Error(), "from", raw.RemoteAddr().String())
		} else {
			log.Warn("a TLS handshake failed: "+err.Error(), "from", raw.RemoteAddr().String())
		}
		return nil
	}
}

// httpsListener leaves the handshake to the HTTP server, which applies its own deadline and
// explains the error to a client that sends plain HTTP.
type httpsListener struct {
	net.Listener
	server *certs.Server
}

func (l httpsListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(raw, l.server.Config()), nil
}

func (g *Gateway) tlsMetrics() metrics.TLS {
	m := metrics.TLS{ExpiryDays: map[string]float64{}, HandshakesFailed: map[string]int64{}}
	for _, s := range g.certs.sources {
		for setting, expiry := range s.Current().Expiries {
			m.ExpiryDays[setting] = time.Until(expiry).Hours() / 24
		}
	}
	for _, l := range g.listeners {
		if l.plan.tls {
			m.HandshakesFailed[l.name] = l.handshakesFailed.Load()
		}
	}
	return m
}

func (g *Gateway) findStaleRevocations(l *problemList) {
	for _, s := range g.certs.sources {
		if err := s.CheckRevocations(g.now()); err != nil {
			l.report("crl", problem.Facts{Detail: err.Error()})
		}
	}
}

// withTLS returns a protocol's plain and TLS addresses as one text.
func withTLS(addresses map[string]string, protocol string) string {
	secure := addresses[protocol+tlsSuffix]
	if secure == "" {
		return addresses[protocol]
	}
	return strings.TrimPrefix(addresses[protocol]+", "+secure+" (TLS)", ", ")
}
