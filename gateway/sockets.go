package gateway

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
)

// binder opens listening sockets and collects the failures, so that one message names them all.
type binder struct{ failures []string }

// listen opens the socket of the key <name>.listen, whose flag is --<name>. source is where the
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
	b.failures = append(b.failures,
		fmt.Sprintf("%s.listen is %s (%s): %v, change it with --%s HOST:PORT", name, addr, source, err, name))
	return nil
}

// err returns all failures as one line, or nil.
func (b *binder) err() error {
	if len(b.failures) == 0 {
		return nil
	}
	return errors.New(strings.Join(b.failures, "; "))
}

// openSockets listens, and accepts nothing yet.
func (g *Gateway) openSockets() error {
	var required, optional binder
	for _, p := range g.plan.listeners {
		b := &required
		if p.isOptional() {
			b = &optional
		}
		if ln := b.listen(p.protocol, p.addr, p.source); ln != nil {
			g.listeners = append(g.listeners, &listener{
				name: p.protocol, ln: ln, log: g.log.Named(p.protocol), now: g.now, own: room{max: p.most}, all: g.all,
			})
		}
	}
	g.httpLn = required.listen("http", g.plan.http.addr, g.plan.http.source)
	if required.err() != nil {
		required.failures = append(required.failures, optional.failures...)
	} else if err := optional.err(); err != nil {
		g.log.Warn("starting without MQTT: " + err.Error())
	}
	return required.err()
}

// checkClusterPort fails if the embedded NATS server could not listen. That server starts before
// openSockets runs, so the error also names the other addresses that cannot be bound.
func checkClusterPort(c *config.Config, p *plan) error {
	var b binder
	try := func(name, addr, source string) {
		if ln := b.listen(name, addr, source); ln != nil {
			ln.Close() //nolint:errcheck // it has accepted nothing
		}
	}
	if try("cluster", c.Cluster.Listen, c.Source("cluster.listen")); b.err() == nil {
		return nil
	}
	for _, l := range p.listeners {
		try(l.protocol, l.addr, l.source)
	}
	try("http", p.http.addr, p.http.source)
	return b.err()
}
