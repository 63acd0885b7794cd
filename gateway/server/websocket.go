package server

import (
	"net"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/gateway/transport/proxyprotocol"
	"github.com/polylog-broker/polylog/gateway/transport/wsconn"
	"github.com/polylog-broker/polylog/logstore/logging"
)

// overWebSocket adapts WebSocket connections to the byte streams that a front-end expects.
type overWebSocket struct {
	frontEnd
	options wsconn.Options
}

func (w *overWebSocket) Handle(conn net.Conn) {
	stream := wsconn.Server(conn, &w.options)
	if encrypted, is := conn.(*certs.Conn); is {
		w.frontEnd.Handle(&secureWebSocket{stream, encrypted.CertificateName()})
	} else {
		w.frontEnd.Handle(stream)
	}
}

// secureWebSocket is a WebSocket stream over TLS, with the methods of certs.Conn that logins use.
type secureWebSocket struct {
	*wsconn.Conn
	name string
}

func (s *secureWebSocket) CertificateName() string { return s.name }
func (s *secureWebSocket) IsEncrypted() bool       { return true }

// overWebSocket serves a front-end to the pages that websocket.origins allows.
func (g *Gateway) overWebSocket(f frontEnd, o wsconn.Options) frontEnd {
	log := logging.To(partLogger(g.log, "websocket"))
	o.Origins, o.ClientOf = g.plan.origins, proxyprotocol.ClientOf
	o.OriginRefused = func(origin string) {
		log.Warnf("WebSocket origin %.200q is not allowed; add it to websocket.origins", origin)
	}
	return &overWebSocket{f, o}
}
