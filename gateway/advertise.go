package gateway

import (
	"cmp"
	"net"
	"sync"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/container"
	"github.com/polylog-broker/polylog/protocols/kafka"
)

// kafkaEntry returns the key of a Kafka listener's address in cluster.Member.Serves.
func kafkaEntry(name string) string {
	if name == "" {
		return "kafka"
	}
	return "kafka/" + name
}

// planKafkaListeners plans a socket for each entry of kafka.listen.
func planKafkaListeners(c *config.Config) (plans []listenerPlan) {
	for i, l := range c.Kafka.Listeners() {
		p := listenerPlan{protocol: "kafka", addr: l.Listen, source: c.Source("kafka.listen"), most: int64(c.Kafka.Connections), kafka: l}
		if i > 0 {
			p.label = kafkaEntry(l.Name)
		}
		plans = append(plans, p)
	}
	return plans
}

// publishListeners adds the listeners' addresses to the description of this member. The first Kafka
// listener is also the entry "kafka", for nodes that do not know its name.
func (g *Gateway) publishListeners(serves map[string]string) {
	for _, l := range g.listeners {
		serves[l.name] = cmp.Or(l.plan.kafka.Advertise, g.published(l.ln.Addr()))
		if name := l.plan.kafka.Name; name != "" {
			serves[kafkaEntry(name)] = serves[l.name]
		}
	}
}

// kafkaListenerOf returns the listener that accepted a connection. A wrapper around the connection
// could carry it, but would hide the socket's vectored writes.
func (g *Gateway) kafkaListenerOf(conn net.Conn) (found config.KafkaListener) {
	local := conn.LocalAddr().(*net.TCPAddr)
	for _, l := range g.listeners {
		switch bound := l.ln.Addr().(*net.TCPAddr); {
		case bound.Port != local.Port:
		case bound.IP.Equal(local.IP):
			return l.plan.kafka
		case bound.IP.IsUnspecified():
			found = l.plan.kafka
		}
	}
	return found
}

// brokers returns the nodes of a cluster at the addresses of the listener that the client came by.
// A node without a listener of that name is given at its first one.
func (g *Gateway) brokers(conn net.Conn) (all []kafka.Broker) {
	entry := kafkaEntry(g.kafkaListenerOf(conn).Name)
	for _, m := range g.kafkaMembers() {
		host, port := split(cmp.Or(m.Serves[entry], m.Serves["kafka"]))
		all = append(all, kafka.Broker{ID: m.ID, Host: host, Port: port})
	}
	return all
}

// brokerIDs returns the numbers of the brokers.
func (g *Gateway) brokerIDs() (ids []int32) {
	for _, m := range g.kafkaMembers() {
		ids = append(ids, m.ID)
	}
	return ids
}

// advertiser returns the function that tells a client the address of a single node.
func (g *Gateway) advertiser() func(net.Conn) (host string, port int32) {
	warn := sync.OnceFunc(func() {
		g.log.Warn("a Kafka client on another machine was told the container's address, which it may not reach: set kafka.advertise")
	})
	return func(conn net.Conn) (string, int32) {
		configured, origin := g.kafkaListenerOf(conn).Advertise, g.bridges.Origin(conn.RemoteAddr())
		if configured == "" && g.bridges != nil && origin == container.Elsewhere {
			warn()
		}
		return advertise(configured, conn.LocalAddr(), origin)
	}
}

// advertise returns the configured address, or else the local address of the client's connection.
// A client on a container's host gets the published port, because it cannot reach the container's
// address where the engine is rootless or runs in a virtual machine.
func advertise(configured string, local net.Addr, origin container.Origin) (host string, port int32) {
	if configured != "" {
		return split(configured)
	}
	if host, port = split(local.String()); origin == container.Host {
		host = "127.0.0.1"
	}
	return host, port
}
