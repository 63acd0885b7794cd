package server

import (
	"context"
	"net"

	"github.com/polylog-broker/polylog/gateway/transport/proxyprotocol"
)

// behindProxies makes a socket expect the PROXY protocol from the addresses in proxy.from. With
// isHTTP, they can send X-Forwarded-For instead.
func (g *Gateway) behindProxies(ln net.Listener, isHTTP bool) net.Listener {
	if ln == nil || len(g.plan.proxies) == 0 {
		return ln
	}
	log := partLogger(g.log, "proxy")
	return &proxyprotocol.Listener{Listener: ln, Proxies: g.plan.proxies, IsHTTP: isHTTP, Refused: func(proxy net.Addr, err error) {
		log.Warn("closed a connection from an address in proxy.from: "+err.Error(), "from", proxy.String(), "to", ln.Addr().String())
	}}
}

func (g *Gateway) behindHTTPProxies(ln net.Listener) net.Listener { return g.behindProxies(ln, true) }

// awaitProxyHeader reports whether a connection can be served. Otherwise it has been closed.
func awaitProxyHeader(ctx context.Context, conn net.Conn) bool {
	relayed, is := conn.(*proxyprotocol.Conn)
	if !is {
		return true
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })() // the connection is closed either way
	return relayed.Handshake() == nil
}

// peerOf returns the address of the socket's peer. Unlike RemoteAddr it waits for no header.
func peerOf(conn net.Conn) net.Addr {
	if relayed, is := conn.(*proxyprotocol.Conn); is {
		return relayed.TCPConn.RemoteAddr()
	}
	return conn.RemoteAddr()
}
