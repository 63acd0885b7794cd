package links

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// These are the values of a bridge's "failover" key.
const (
	failoverOrdered    = "ordered"     // use the first address that accepts, until it fails
	failoverPrimary    = "primary"     // also return to the first address when it is back
	failoverRoundRobin = "round-robin" // after a failure, continue with the next address
)

// primaryRetry is how often Mosquitto tries the first address while it uses another.
const primaryRetry = 5 * time.Second

// dialAny returns a connection to the first remote that accepts one.
func (s *bridged) dialAny(ctx context.Context) (_ *connection, first error) {
	start, n := 0, len(s.a.to.uris)
	if s.a.bridge.failover == failoverRoundRobin {
		start = s.lastIndex + 1
	}
	for i := range n {
		c, err := s.dial(ctx, (start+i)%n)
		if err == nil {
			return c, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// awaitPrimary returns a connection to the first address, or nil once the current connection has
// ended. It waits for a successful login, because a load balancer accepts TCP connections even
// while its broker is down. If both addresses reach the same cluster, that login closes the current
// connection, so the login must outlive it.
func (s *bridged) awaitPrimary(ctx, present context.Context) *connection {
	for tick.Sleep(present, primaryRetry); present.Err() == nil; tick.Sleep(present, primaryRetry) {
		if c, err := s.dial(ctx, 0); err == nil {
			return c
		}
	}
	return nil
}

func (s *bridged) dial(ctx context.Context, index int) (*connection, error) {
	a, b := s.a, s.a.bridge
	if err := a.checkBridgeLoop(a.to.uris[index]); err != nil {
		return nil, err
	}
	p := wire.Connect{Bridge: b.triesPrivate && b.version == wire.V311, CleanStart: !a.keepsRemoteSession()}
	if b.notifications == notifyBoth {
		p.HasWill, p.Will = true, wire.Will{Topic: b.stateTopic(a.remoteClientID()), Payload: []byte(stateDown), QoS: 1, Retain: b.retains}
	}
	c, err := a.dialBridge(ctx, index, p)
	// Brokers that do not know the bridge flag refuse it or close the connection. A restarting broker
	// closes it too, so that is no reason to drop a flag that prevents echoes. The next connection
	// tries the flag again, because without it incoming messages lose their retain flag.
	if u, is := errors.AsType[unwelcome](err); is && p.Bridge && (u.isExplicit || !echoes(b.out, b.in)) {
		p.Bridge = false
		return a.dialBridge(ctx, index, p)
	}
	return c, err
}
