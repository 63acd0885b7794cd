package gateway

import (
	"net"

	"github.com/polylog-broker/polylog/gateway/internal/certs"
	"github.com/polylog-broker/polylog/gateway/websocket"
	"github.com/polylog-broker/polylog/logstore/logging"
)

// overWebSocket hands a front-end the streams of WebSocket connections.
type overWebSocket struct {
	frontEnd
	options websocket.Options
}

func (w *overWebSocket) Handle(conn net.Conn) {
	stream := websocket.Server(conn, &w.options)
	if encrypted, is := conn.(*certs.Conn); is {
		w.frontEnd.Handle(&secureWebSocket{stream, encrypted.CertificateName()})
	} else {
		w.frontEnd.Handle(stream)
	}
}

// secureWebSocket is a WebSocket stream over TLS, with the methods of certs.Conn that logins use.
type secureWebSocket struct {
	*websocket.Conn
	name string
}

func (s *secureWebSocket) CertificateName() string { return s.name }
func (s *secureWebSocket) IsEncrypted() bool       { return true }

// newWebSocket serves MQTT over WebSocket, with the server of the TCP listener if there is one.
func (g *Gateway) newWebSocket() frontEnd {
	if g.mqtt == nil {
		g.mqtt = g.newMQTT()
	}
	log := logging.To(partLogger(g.log, "websocket"), nil)
	return &overWebSocket{g.mqtt, websocket.Options{
		Subprotocols: []string{"mqtt", "mqttv3.1"}, // Clients of MQTT 3.1 offer the second.
		Origins:      g.plan.origins,
		OriginRefused: func(origin string) {
			log.Warnf("a page from %.200q may not connect; websocket.origins lists those that may", origin)
		},
	}}
}
