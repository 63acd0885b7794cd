package server

import (
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore/timing"
)

// protocol describes a type of client listener. To add one, add a row to protocolTable, its
// settings, and a file with the row's functions.
type protocol struct {
	// name identifies the plaintext listener in logs, metrics and the address file.
	name string
	// key is the setting for the listen address. Appending tlsSuffix gives the TLS setting.
	key      string
	hasFlag  bool   // --NAME sets the key
	isHTTP   bool   // a connection begins with an HTTP request, which can name a proxy's client
	limitKey string // the setting that limits connections per listener
	// shownAs holds the names of the plaintext and TLS listeners in RabbitMQ's management API.
	shownAs [2]string
	// anonymous is zero for a protocol that always requires authentication.
	anonymous anonymousAccess

	// listeners returns the sockets to open for a configuration.
	listeners func(protocol, *config.Config) []listenerPlan
	// open returns the front-end of one listener. Listeners of a protocol share their server.
	open func(*Gateway) (frontEnd, error)
	// usesSessions means that connections can block in the session view, so that view must be closed
	// to terminate them.
	usesSessions bool
	// traffic returns the server's statistics, or nil if the server is disabled. WebSocket rows leave
	// this field unset, because they share the MQTT or STOMP row's server.
	traffic func(*Gateway) *traffic
}

// traffic holds the per-protocol statistics for the overview and the metrics.
type traffic struct {
	connections, in, out, bytesIn, bytesOut int64

	counters map[string]int64         // added to RabbitMQ's message_stats
	confirms map[string]timing.Counts // keyed by the value of the "protocol" label
}

func protocolTable() []protocol {
	kafka := anonymousAccess{"Kafka", "kafka.anonymous", func(c *config.Config) string { return c.Kafka.Anonymous }}
	mqtt := anonymousAccess{"MQTT", "mqtt.anonymous", func(c *config.Config) string { return c.MQTT.Anonymous }}
	stomp := anonymousAccess{"STOMP", "stomp.anonymous", func(c *config.Config) string { return c.STOMP.Anonymous }}
	return []protocol{{
		name: "amqp", key: "amqp.listen", hasFlag: true, limitKey: "amqp.connections", shownAs: [2]string{"amqp", "amqp/ssl"},
		listeners: func(p protocol, c *config.Config) []listenerPlan {
			return p.both(c, c.AMQP.Listen, c.AMQP.ListenTLS, c.AMQP.Connections)
		},
		open: (*Gateway).openAMQP, traffic: (*Gateway).amqpTraffic,
	}, {
		name: "kafka", key: "kafka.listen", hasFlag: true, limitKey: "kafka.connections", shownAs: [2]string{"kafka", "kafka_tls"},
		listeners: func(_ protocol, c *config.Config) []listenerPlan { return planKafkaListeners(c) },
		open:      (*Gateway).openKafka, traffic: (*Gateway).kafkaTraffic, anonymous: kafka,
	}, {
		name: "mqtt", key: "mqtt.listen", hasFlag: true, limitKey: "mqtt.connections", shownAs: [2]string{"mqtt", "mqtt/ssl"},
		listeners: func(p protocol, c *config.Config) []listenerPlan {
			return p.both(c, c.MQTT.Listen, c.MQTT.ListenTLS, c.MQTT.Connections)
		},
		open: (*Gateway).openMQTT, usesSessions: true, traffic: (*Gateway).mqttTraffic, anonymous: mqtt,
	}, {
		name: "websocket", key: "websocket.listen", hasFlag: true, limitKey: "websocket.connections", shownAs: [2]string{"http/web-mqtt", "https/web-mqtt"},
		listeners: func(p protocol, c *config.Config) []listenerPlan {
			return p.both(c, c.WebSocket.Listen, c.WebSocket.ListenTLS, c.WebSocket.Connections)
		},
		open: (*Gateway).openWebMQTT, isHTTP: true, usesSessions: true, anonymous: mqtt,
	}, {
		name: "stomp", key: "stomp.listen", limitKey: "amqp.connections", shownAs: [2]string{"stomp", "stomp/ssl"},
		listeners: func(p protocol, c *config.Config) []listenerPlan {
			return p.both(c, c.STOMP.Listen, c.STOMP.ListenTLS, c.AMQP.Connections)
		},
		open: (*Gateway).openSTOMP, traffic: (*Gateway).stompTraffic, anonymous: stomp,
	}, {
		name: "stomp_websocket", key: "stomp.websocket", limitKey: "websocket.connections", shownAs: [2]string{"http/web-stomp", "https/web-stomp"},
		listeners: func(p protocol, c *config.Config) []listenerPlan {
			return p.both(c, c.STOMP.WebSocket, c.STOMP.WebSocketTLS, c.WebSocket.Connections)
		},
		open: (*Gateway).openWebSTOMP, isHTTP: true, anonymous: stomp,
	}}
}

// protocolNamed looks up a row in protocolTable. Names without a row belong to HTTP or cluster
// sockets.
func protocolNamed(name string) protocol {
	for _, p := range protocolTable() {
		if p.name == name {
			return p
		}
	}
	return protocol{name: name, key: name + ".listen", hasFlag: name != "schemas", limitKey: name + ".connections"}
}

// both plans a plaintext and a TLS listener. An empty address disables that listener.
func (p protocol) both(c *config.Config, addr, addrTLS string, most int) []listenerPlan {
	return []listenerPlan{
		{protocol: p.name, addr: addr, source: c.Source(p.key), most: int64(most)},
		{protocol: p.name, addr: addrTLS, source: c.Source(p.key + tlsSuffix), most: int64(most), tls: true},
	}
}

// traffics yields the name and statistics of each enabled protocol.
func (g *Gateway) traffics(yield func(string, *traffic) bool) {
	for _, p := range protocolTable() {
		if p.traffic == nil {
			continue
		}
		if t := p.traffic(g); t != nil && !yield(p.name, t) {
			return
		}
	}
}

// shownNames returns RabbitMQ's names of the listeners.
func shownNames() map[string]string {
	names := map[string]string{"http" + tlsSuffix: "https"}
	for _, p := range protocolTable() {
		names[p.name], names[p.name+tlsSuffix] = p.shownAs[0], p.shownAs[1]
	}
	return names
}
