package sim

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// network serves package net's Dial and Listen.
type network struct{}

// The sockets that are open, in the order of their age.
var (
	listeners []*listener
	conns     []*conn
	lastPort  = firstPort
)

// firstPort begins the ports that the network gives out by itself, as on Linux.
const firstPort = 32768

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// links is the state of the links from one host to the others.
type links struct {
	cuts    []*Host // a host stands here once for each cut
	resets  []*Host // a host stands here once for each Reset
	in, out way     // from and to other nodes
}

// reaches reports whether packets get from h to another host. The caller has mu.
func (h *Host) reaches(to *Host) bool { return !h.off && !to.off && !slices.Contains(h.cuts, to) }

// Cut holds back all that h sends to another host until heal is called. Connections stay open.
func (h *Host) Cut(to *Host) (heal func()) {
	mu.Lock()
	defer mu.Unlock()
	return addUntilHealed(&h.cuts, to)
}

// Reset breaks the connections between h and another host, and refuses new ones until heal is
// called, as a firewall or a proxy may.
func (h *Host) Reset(other *Host) (heal func()) {
	mu.Lock()
	defer mu.Unlock()
	for _, c := range conns {
		if c.process.host == h && c.peer.process.host == other {
			for _, end := range []*conn{c, c.peer} {
				end.discard()
				end.finish()
			}
		}
	}
	wakeSockets()
	return addUntilHealed(&h.resets, other)
}

// addUntilHealed puts a host on a list. The caller has mu.
func addUntilHealed(list *[]*Host, h *Host) (heal func()) {
	*list = append(*list, h)
	return sync.OnceFunc(func() {
		mu.Lock()
		defer mu.Unlock()
		at := slices.Index(*list, h)
		*list = slices.Delete(*list, at, at+1)
		wakeSockets()
	})
}

// Throttle limits the bytes a second between h and all hosts but the clients', in each direction.
// 0 ends the limit.
func (h *Host) Throttle(rate int) {
	mu.Lock()
	defer mu.Unlock()
	h.in.rate, h.out.rate = rate, rate
}

// A thin link is shared as TCP shares it. A writer sends small packets, and waits while the link's
// queue is long, so that its bulk does not hold up other connections.
const (
	thinPacket = 8 << 10
	thinQueue  = 50 * time.Millisecond
)

// way is one direction of a host's link.
type way struct {
	rate int       // bytes a second; 0: no limit
	busy time.Time // until then, what was sent earlier fills it
}

// thinLinks returns the limited ways that a packet must pass. The caller has mu.
func thinLinks(from, to *Host) (thin []*way) {
	for _, w := range [...]*way{&from.out, &to.in} {
		if w.rate > 0 && from != to && from != &clients && to != &clients {
			thin = append(thin, w)
		}
	}
	return thin
}

// departure returns when a packet that is sent now has passed the thin links. The caller has mu.
func departure(from, to *Host, size int) time.Time {
	at := time.Now()
	for _, w := range thinLinks(from, to) {
		if w.busy.After(at) {
			at = w.busy
		}
		at = at.Add(time.Duration(size) * time.Second / time.Duration(w.rate))
		w.busy = at
	}
	return at
}

func latency() time.Duration { return between(100*time.Microsecond, 500*time.Microsecond) }

func wakeSockets() {
	for _, c := range conns {
		c.readable.wake()
		c.writable.wake()
	}
}

// closeSockets closes the sockets of a process that has ended. The caller has mu.
func closeSockets(p *Process) {
	for _, l := range slices.Clone(listeners) {
		if l.process == p {
			l.close()
		}
	}
	for _, c := range slices.Clone(conns) {
		if c.process == p {
			if p.host.off {
				c.peer.discard()
			}
			c.close()
		}
	}
}

// resolve knows no name but localhost.
func resolve(network, address string) (netip.AddrPort, error) {
	if !slices.Contains([]string{"tcp", "tcp4", "tcp6"}, network) {
		return netip.AddrPort{}, net.UnknownNetworkError(network)
	}
	host, port, err := net.SplitHostPort(address)
	switch {
	case err != nil:
		return netip.AddrPort{}, err
	case host == "":
		host = "0.0.0.0"
	case host == "localhost":
		host = loopback.String()
	}
	if _, err := netip.ParseAddr(host); err != nil {
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.ParseAddrPort(net.JoinHostPort(host, port))
}

// listenerAt returns the listener that has an address, or nil. The caller has mu.
func listenerAt(at netip.AddrPort) *listener {
	for _, l := range listeners {
		if own := l.at.Addr(); l.at.Port() == at.Port() && (own == at.Addr() || own.IsUnspecified() || at.Addr().IsUnspecified()) {
			return l
		}
	}
	return nil
}

// freePort returns an address on which nobody listens. The caller has mu.
func freePort(ip netip.Addr) netip.AddrPort {
	for {
		if lastPort++; lastPort > 65535 {
			lastPort = firstPort
		}
		if at := netip.AddrPortFrom(ip, uint16(lastPort)); listenerAt(at) == nil {
			return at
		}
	}
}

// owners remembers the host that last listened at an address, so that a dial to a host without
// power is not refused but gets no answer.
var owners = map[netip.AddrPort]*Host{}

func (network) Listen(network, address string) (net.Listener, error) {
	at, err := resolve(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	mu.Lock()
	defer mu.Unlock()
	if at.Port() == 0 {
		at = freePort(at.Addr())
	} else if listenerAt(at) != nil {
		return nil, socketError("listen", at, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	l := &listener{process: caller(), at: at}
	listeners, owners[at] = append(listeners, l), l.process.host
	return l, nil
}

// Dial repeats its request each second while the link is cut, as TCP does.
func (network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	at, err := resolve(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	for wait := 2 * latency(); ; wait = time.Second {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, socketError("dial", at, ctx.Err())
		}
		if c, err := connect(at); c != nil || err != nil {
			return c, err
		}
	}
}

// connect returns neither a connection nor an error while the other host cannot be reached.
func connect(at netip.AddrPort) (net.Conn, error) {
	mu.Lock()
	defer mu.Unlock()
	p, l, to := caller(), listenerAt(at), owners[at]
	if l != nil {
		to = l.process.host
	}
	switch {
	case to != nil && !(p.host.reaches(to) && to.reaches(p.host)):
		return nil, nil
	case l == nil, slices.Contains(to.resets, p.host), slices.Contains(p.host.resets, to):
		return nil, socketError("dial", at, os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	near, far := &conn{process: p, at: freePort(loopback)}, &conn{process: l.process, at: at}
	near.peer, far.peer = far, near
	conns, l.backlog = append(conns, near, far), append(l.backlog, far)
	l.changed.wake()
	return near, nil
}

func socketError(op string, at netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
}

type listener struct {
	process *Process
	at      netip.AddrPort
	backlog []*conn
	closed  bool
	changed signal
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

func (l *listener) Accept() (net.Conn, error) {
	mu.Lock()
	defer mu.Unlock()
	for !l.closed && len(l.backlog) == 0 {
		l.changed.await(time.Time{})
	}
	if l.closed {
		return nil, socketError("accept", l.at, net.ErrClosed)
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	mu.Lock()
	defer mu.Unlock()
	if l.closed {
		return socketError("close", l.at, net.ErrClosed)
	}
	l.close()
	return nil
}

func (l *listener) close() {
	l.closed = true
	listeners = slices.DeleteFunc(listeners, func(other *listener) bool { return other == l })
	for _, c := range l.backlog {
		c.close()
	}
	l.changed.wake()
}
