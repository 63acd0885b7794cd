package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

const (
	// scoutLimit is how long startup waits for a node that accepts connections but does not respond.
	scoutLimit = 3 * time.Second
	// scoutRound is the initial timeout for responses. It grows linearly with each retry.
	scoutRound = 20 * time.Millisecond
	// dialLimit is the initial dial timeout for a seed, whose machine may be down.
	dialLimit = 500 * time.Millisecond
)

// scout returns the greetings of the other running processes. It reaches them through a temporary
// NATS server without JetStream, which has no vote and touches no file.
func (p *Peer) scout() ([]greeting, error) { return p.scoutWith(func(*nats.Conn) {}) }

// scoutWith is like scout, but calls tell before each round of greetings.
func (p *Peer) scoutWith(tell func(*nats.Conn)) ([]greeting, error) {
	limit := cmp.Or(p.o.scoutLimit, scoutLimit)
	running := countListening(p.o.Seeds, limit, net.DialTimeout)
	if running == 0 {
		return nil, nil
	}
	opts, err := serverOptions(&p.o, "scout-"+p.id)
	if err != nil {
		return nil, err
	}
	srv, err := server.NewServer(opts)
	if err != nil {
		return nil, fmt.Errorf("creating the embedded NATS server: %w", err)
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.UserInfo(clientUser, p.o.Secret), nats.Timeout(startLimit))
	if err != nil {
		return nil, fmt.Errorf("connecting to NATS: %w", err)
	}
	defer nc.Close()
	self := greeting{Process: p.id} // has no node name, so only other starting nodes count it
	if _, err := nc.Subscribe(p.o.subject("hello"), func(m *nats.Msg) { reply(m, self) }); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	others := map[string]greeting{}
	awaitsMore := func() bool {
		return len(others) < max(running, srv.NumRemotes()) || awaitsSameName(p.o.Node, others)
	}
	for wait := scoutRound; awaitsMore() && ctx.Err() == nil; wait += scoutRound {
		tell(nc)
		answers, err := sayHello(ctx, nc, &p.o, wait)
		if err != nil {
			return nil, err
		}
		for _, g := range answers {
			others[g.Process] = g
		}
		delete(others, p.id)
	}
	return slices.Collect(maps.Values(others)), nil
}

// awaitsSameName reports whether a member sees another process with this node's name, whose
// greeting has not arrived yet. That greeting can be late, because a replacement that is not a seed
// dials this address only once a second.
func awaitsSameName(node string, others map[string]greeting) (isHeard bool) {
	for _, g := range others {
		if g.Node == node {
			return false
		}
		isHeard = isHeard || g.JoinInfo != nil && slices.Contains(g.JoinInfo.Running, node)
	}
	return isHeard
}

// countListening returns how many of the addresses accept a connection. If none does and a dial
// timed out, it retries with longer timeouts up to limit. The timeout may be due to a local stall,
// and a node that skips discovery could start as a voter that was already removed.
func countListening(addresses []string, limit time.Duration, dial func(_, _ string, _ time.Duration) (net.Conn, error)) int {
	for wait := dialLimit; ; wait *= 2 {
		var count, silent atomic.Int64
		var dials sync.WaitGroup
		for _, a := range addresses {
			dials.Go(func() {
				conn, err := dial("tcp", a, wait)
				if err == nil {
					count.Add(1)
					conn.Close() // nothing was sent
				} else if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
					silent.Add(1)
				}
			})
		}
		dials.Wait()
		if count.Load() > 0 || silent.Load() == 0 || 2*wait > limit {
			return int(count.Load())
		}
	}
}
