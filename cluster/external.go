package cluster

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/cluster/internal/frozen"
)

const (
	// frozenAfter is how long an external NATS server may be silent before the node fails over. It
	// is below quietAfter, so that other nodes do not notice. It exceeds the interval of
	// subscription heartbeats, which arrive even if the uplink is saturated.
	frozenAfter = 6 * beatEvery
	// staleAfter is the ping timeout. It is long, as pings queue behind data on a busy link.
	staleAfter = 15 * time.Second
)

// watchExternal returns the connection options for external NATS. They make the node fail over from
// a frozen server before its membership expires.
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

// isDisconnected reports whether the node lacks a connection to cluster.nats. A failover in
// progress does not count, because rejecting writes would disconnect clients.
func (b *natsServer) isDisconnected() bool {
	return !b.nc.IsConnected() && !b.watch.IsMoving()
}
