package cluster

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/frozen"
)

const (
	// frozenAfter is for how long a server of cluster.nats may be silent before the node looks for
	// another. It is below quietAfter, so that the other nodes need not notice. It is above the
	// interval of a subscription's heartbeats, which come even while the way to the server is full.
	frozenAfter = 6 * beatEvery
	// staleAfter is for how long pings may go unanswered. They wait behind data on a full link.
	staleAfter = 15 * time.Second
)

// watchExternal returns the options of the node's one connection to cluster.nats. With them it
// leaves a frozen server before the other nodes expire it.
func (b *natsServer) watchExternal(o *Options) []nats.Option {
	w := &frozen.Watch{Patience: min(frozenAfter, o.GoneAfter/3), Moved: func(from, to string) {
		o.log.Warnf("the NATS server at %s is not responding; switching to %s", from, to)
	}}
	b.watch = w
	noteServers := func(nc *nats.Conn) { w.SetServers(nc.Servers()) }
	pingEvery := w.Patience / 3
	return append(o.TLS.secureExternal(),
		nats.SetCustomDialer(w), nats.PingInterval(pingEvery), nats.MaxPingsOutstanding(int(staleAfter/pingEvery)),
		nats.ConnectHandler(noteServers), nats.ReconnectHandler(noteServers), nats.DiscoveredServersHandler(noteServers),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err != nil && !w.IsMoving() { // otherwise this node has closed it
				o.log.Warnf("the connection to NATS is lost: %v", err)
			}
		}))
}

// isDisconnected reports whether the node lacks a connection to cluster.nats. The moment between
// two servers does not count, because a refusal of writes closes clients' connections.
func (b *natsServer) isDisconnected() bool {
	return !b.nc.IsConnected() && !b.watch.IsMoving()
}
