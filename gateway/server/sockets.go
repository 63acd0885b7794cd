package server

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

// binder opens listening sockets and collects the failures, so that one message names them all.
type binder struct{ failures []string }

// listen opens the socket of a listener, whose name may end with tlsSuffix. source is where the
// address was configured. It returns nil if the address is empty or cannot be bound.
func (b *binder) listen(name, addr, source string) net.Listener {
	if addr == "" {
		return nil
	}
	ln, err := net.Listen("tcp", addr)
	if err == nil {
		return ln
	}
	if call, is := errors.AsType[*os.SyscallError](err); is {
		err = call.Err // the wrappers only repeat the address
	}
	plain, isTLS := strings.CutSuffix(name, tlsSuffix)
	p := protocolNamed(plain)
	key, flag := p.key+name[len(plain):], "--"+name+" "
	if isTLS || !p.hasFlag {
		flag = "--set " + key + "="
	}
	b.failures = append(b.failures, fmt.Sprintf("%s is %s (%s): %v, change it with %sHOST:PORT", key, addr, source, err, flag))
	return nil
}

// err returns all failures as one line, or nil.
func (b *binder) err() error {
	if len(b.failures) == 0 {
		return nil
	}
	return errors.New(strings.Join(b.failures, "; "))
}

// binders separates the required sockets from the optional ones.
type binders struct{ required, optional binder }

func (b *binders) listen(p listenerPlan) net.Listener {
	if p.isOptional() {
		return b.optional.listen(p.kind(), p.addr, p.source)
	}
	return b.required.listen(p.kind(), p.addr, p.source)
}

// err returns all failures if a required socket is among them. Otherwise it logs them.
func (b *binders) err(log *zap.Logger) error {
	if b.required.err() != nil {
		b.required.failures = append(b.required.failures, b.optional.failures...)
	} else if err := b.optional.err(); err != nil {
		log.Warn("starting without MQTT: " + err.Error())
	}
	return b.required.err()
}

// openSockets opens the listening sockets, but accepts no connections yet.
func (g *Gateway) openSockets() error {
	var b binders
	for _, p := range g.plan.listeners {
		if ln := g.behindProxies(b.listen(p), protocolNamed(p.protocol).isHTTP); ln != nil {
			g.listeners = append(g.listeners, &listener{
				name: cmp.Or(p.label, p.kind()), plan: p, ln: ln, log: g.log.Named(p.protocol), now: g.now, own: slots{max: p.most}, all: g.all,
			})
		}
	}
	g.httpLn = g.behindHTTPProxies(b.required.listen("http", g.plan.http.addr, g.plan.http.source))
	if ln := b.required.listen("http"+tlsSuffix, g.plan.https.addr, g.plan.https.source); ln != nil {
		g.httpsLn = httpsListener{g.behindHTTPProxies(ln), g.certs.http}
	}
	g.openRegistrySockets(&b.required)
	return b.err(g.log)
}

func (g *Gateway) httpSockets() map[string]net.Listener {
	all := map[string]net.Listener{"http": g.httpLn, "http" + tlsSuffix: g.httpsLn}
	maps.Copy(all, g.registry.sockets)
	maps.DeleteFunc(all, func(_ string, ln net.Listener) bool { return ln == nil })
	return all
}

// refuseClients closes the client sockets until admitClients is called. A socket that listens
// without accepting would stall clients that could use another node. A port that the system chose
// stays open, because no client knows it yet and it might not be free again.
func (g *Gateway) refuseClients() {
	for _, l := range g.listeners {
		if l.plan.hasFixedPort() {
			l.ln.Close() // no connection was accepted yet
		}
	}
}

// admitClients opens the sockets that refuseClients closed.
func (g *Gateway) admitClients() error {
	var b binders
	g.listeners = slices.DeleteFunc(g.listeners, func(l *listener) bool {
		if l.plan.hasFixedPort() {
			l.ln = g.behindProxies(b.listen(l.plan), protocolNamed(l.plan.protocol).isHTTP)
		}
		return l.ln == nil
	})
	return b.err(g.log)
}

func (l listenerPlan) hasFixedPort() bool {
	_, port := split(l.addr)
	return port != 0
}

// checkClusterPort fails if the embedded NATS server could not listen. That server starts before
// openSockets runs, so the error also names the other addresses that cannot be bound.
func checkClusterPort(c *config.Config, p *plan) error {
	var b binder
	try := func(name, addr, source string) {
		if ln := b.listen(name, addr, source); ln != nil {
			ln.Close() // no connection was accepted yet
		}
	}
	try("cluster", c.Cluster.Listen, c.Source("cluster.listen"))
	if b.err() == nil {
		return nil
	}
	for _, l := range p.listeners {
		try(l.kind(), l.addr, l.source)
	}
	try("http", p.http.addr, p.http.source)
	try("http"+tlsSuffix, p.https.addr, p.https.source)
	return b.err()
}
