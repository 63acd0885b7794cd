package server

import (
	"cmp"
	"net"
	"sync"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/server/container"
	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/protocols/kafka"
)

// kafkaEntry returns the key of a Kafka listener's address in cluster.Member.Serves.
func (l listenerPlan) kafkaEntry() string {
	if l.kafka.Name == "" {
		return l.kind()
	}
	return l.kind() + "/" + l.kafka.Name
}

// planKafkaListeners plans a socket for each entry of kafka.listen and kafka.listen_tls.
func planKafkaListeners(c *config.Config) (plans []listenerPlan) {
	add := func(key string, tls bool, listeners []config.KafkaListener) {
		for i, l := range listeners {
			p := listenerPlan{protocol: "kafka", addr: l.Listen, source: c.Source(key), most: int64(c.Kafka.Connections), kafka: l, tls: tls}
			if i > 0 {
				p.label = p.kafkaEntry()
			}
			plans = append(plans, p)
		}
	}
	add("kafka.listen", false, c.Kafka.Listeners())
	add("kafka.listen_tls", true, c.Kafka.ListenersTLS())
	return plans
}

// publishListeners adds the listeners' addresses to this member's description. The first Kafka
// listener is also published as "kafka", even if it uses TLS, because only members with that entry
// count as Kafka brokers.
func (g *Gateway) publishListeners(serves map[string]string) {
	for _, l := range g.listeners {
		serves[l.name] = g.publishedFor(l)
		if l.plan.protocol == "kafka" {
			serves[l.plan.kafkaEntry()] = serves[l.name]
			serves["kafka"] = cmp.Or(serves["kafka"], serves[l.name])
		}
	}
}

func (g *Gateway) publishedFor(l *listener) string {
	return cmp.Or(l.plan.kafka.Advertise, g.published(l.ln.Addr()))
}

// checkAdvertisedHost warns if a TLS listener advertises a host that its certificate does not
// cover. Clients cannot easily diagnose that, because their bootstrap connection succeeds.
func (g *Gateway) checkAdvertisedHost(l *listener) {
	if l.plan.protocol != "kafka" || g.node == nil && l.plan.kafka.Advertise == "" {
		return
	}
	host, _ := split(g.publishedFor(l))
	if err := g.certs.clients.Source.Current().Certificate.Leaf.VerifyHostname(host); err != nil {
		g.log.Warn("Kafka clients that verify host names will refuse the advertised address: change kafka.advertise_tls or tls.cert", zap.Error(err))
	}
}

// kafkaListenerOf returns the listener that accepted a connection. A wrapper around the connection
// could carry the listener, but would hide the socket's vectored writes.
func (g *Gateway) kafkaListenerOf(conn net.Conn) (found listenerPlan) {
	local := conn.LocalAddr().(*net.TCPAddr)
	for _, l := range g.listeners {
		switch bound := l.ln.Addr().(*net.TCPAddr); {
		case bound.Port != local.Port:
		case bound.IP.Equal(local.IP):
			return l.plan
		case bound.IP.IsUnspecified():
			found = l.plan
		}
	}
	return found
}

// brokers returns the cluster's nodes, with their addresses for the listener that the client
// connected to. If a node has no listener of that name, its first listener is used, preferring TLS
// if the client uses TLS.
func (g *Gateway) brokers(conn net.Conn) []kafka.Broker { return g.asBrokers(g.kafkaMembers(), conn) }

func (g *Gateway) asBrokers(members []cluster.Member, conn net.Conn) (all []kafka.Broker) {
	l := g.kafkaListenerOf(conn)
	entry, kind := l.kafkaEntry(), l.kind()
	for _, m := range members {
		host, port := split(cmp.Or(m.Serves[entry], m.Serves[kind], m.Serves["kafka"]))
		all = append(all, kafka.Broker{ID: m.ID, Host: host, Port: port})
	}
	return all
}

func (g *Gateway) brokerIDs() (ids []int32) {
	for _, m := range g.kafkaMembers() {
		ids = append(ids, m.ID)
	}
	return ids
}

// advertiser returns the function that chooses a single node's advertised address for a client.
func (g *Gateway) advertiser() func(net.Conn) (host string, port int32) {
	warn := sync.OnceFunc(func() {
		g.log.Warn("a Kafka client on another machine was told the container's address, which it may not reach: set kafka.advertise")
	})
	return func(conn net.Conn) (string, int32) {
		configured, origin := g.kafkaListenerOf(conn).kafka.Advertise, g.bridges.Origin(conn.RemoteAddr())
		if encrypted, is := conn.(*certs.Conn); is && configured == "" && encrypted.ServerName() != "" {
			// The client has just verified the certificate for this name. Verification for an IP address
			// might fail.
			_, port := split(conn.LocalAddr().String())
			return encrypted.ServerName(), port
		}
		if configured == "" && g.bridges != nil && origin == container.Elsewhere {
			warn()
		}
		return advertise(configured, conn.LocalAddr(), origin)
	}
}

// advertise returns the configured address, or else the local address of the client's connection. A
// client on a container's host gets the published port, because it cannot reach the container's
// address if the container engine is rootless or runs in a virtual machine.
func advertise(configured string, local net.Addr, origin container.Origin) (host string, port int32) {
	if configured != "" {
		return split(configured)
	}
	host, port = split(local.String())
	if origin == container.Host {
		host = "127.0.0.1"
	}
	return host, port
}
