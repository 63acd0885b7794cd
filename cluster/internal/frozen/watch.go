// Package frozen fails a NATS client over from a server that has frozen or lost power.
//
// Such a server does not close its connections. The client's pings take many seconds to detect
// this, and their timeout must stay long because pings queue behind data on a saturated link. A
// Watch monitors the traffic instead, and closes the connection only if both conditions hold:
//
//   - For some time, the server has sent nothing and no blocked write has completed.
//   - During that time, a server has greeted a new connection. The client dials that server next.
//
// A client therefore keeps its connection if the link is merely slow or no other server is
// available. The only assumption about NATS is that the server sends first. The client must ping
// often enough to keep traffic on an idle connection.
package frozen

import (
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// checks is the number of checks per Watch.Patience. Silence is counted in checks, so that a
	// pause of this process is not blamed on the server.
	checks = 6
	// dialLimit is the timeout for dialing, for a server's greeting, and for a failover. It matches
	// the NATS client's timeout.
	dialLimit = 2 * time.Second
)

var errSkipped = errors.New("skipped this NATS server, because another one has just responded")

// Watch is the dialer of one NATS client. It monitors the connection that it dialed last.
type Watch struct {
	// Patience is how long a server may be silent before the client fails over.
	Patience time.Duration
	// Moved is called when the connection to a silent server has been closed.
	Moved func(from, to string)

	mu      sync.Mutex
	servers []string // URLs
	current *conn
	target  string    // address chosen for the last failover
	until   time.Time // when the failover times out
}

func (w *Watch) SetServers(urls []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.servers = urls
}

// IsMoving reports whether a failover is in progress, during which the client may be briefly
// disconnected.
func (w *Watch) IsMoving() bool { return w.movingTo() != "" }

func (w *Watch) movingTo() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.until) {
		return w.target
	}
	return ""
}

// Dial implements nats.CustomDialer. During a failover it allows only the chosen server, because
// each frozen server would cost the client a timeout.
func (w *Watch) Dial(network, address string) (net.Conn, error) {
	if target := w.movingTo(); target != "" && target != address {
		return nil, errSkipped
	}
	socket, err := net.DialTimeout(network, address, dialLimit)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: socket, address: address, longWrite: w.Patience / checks}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current = c
	return c, nil
}

func (w *Watch) Run(ctx context.Context) {
	tick := time.NewTicker(w.Patience / checks)
	defer tick.Stop()
	var watched *conn
	var activity uint64
	for silent := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		w.mu.Lock()
		c, servers := w.current, w.servers
		w.mu.Unlock()
		if c == nil || c.closed.Load() {
			continue
		}
		if now := c.activity.Load(); c != watched || now != activity {
			watched, activity, silent = c, now, 0
		} else if silent++; silent >= checks {
			if to := firstToGreet(ctx, servers); to != "" && c.activity.Load() == activity && !c.closed.Load() {
				w.move(c, to)
			}
			silent = 0
		}
	}
}

// move closes the socket, which makes the client reconnect. Asking the client to reconnect could
// block, because a write to the frozen server may hold the client's lock.
func (w *Watch) move(c *conn, to string) {
	w.mu.Lock()
	w.target, w.until = to, time.Now().Add(dialLimit)
	w.mu.Unlock()
	c.Close()
	w.Moved(c.address, to)
}

// firstToGreet returns the IP address and port of the server that greets first, or "". The silent
// server's own address is tried too: it may be that of a load balancer.
func firstToGreet(ctx context.Context, servers []string) string {
	ctx, cancel := context.WithTimeout(ctx, dialLimit)
	defer cancel()
	greeted := make(chan string)
	try := func(address string) {
		if greets(ctx, address) {
			select {
			case greeted <- address:
			case <-ctx.Done():
			}
		}
	}
	for _, server := range servers {
		if u, err := url.Parse(server); err == nil {
			go func() {
				hosts, _ := net.DefaultResolver.LookupHost(ctx, u.Hostname()) // skip names that do not resolve
				for _, host := range hosts {
					go try(net.JoinHostPort(host, u.Port()))
				}
			}()
		}
	}
	select {
	case address := <-greeted:
		return address
	case <-ctx.Done():
		return ""
	}
}

// greets waits for the first byte of a server's INFO. A connection alone proves nothing, because
// the kernel accepts it even for a frozen process.
func greets(ctx context.Context, address string) bool {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	n, _ := socket.Read(make([]byte, 1))
	return n > 0
}

// conn is a connection that counts its server's activity.
type conn struct {
	net.Conn
	address   string
	longWrite time.Duration // a slower write must have blocked on the server
	activity  atomic.Uint64
	closed    atomic.Bool
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.activity.Add(1)
	}
	return n, err
}

// writeBytes is the size into which large writes are split, so that their progress is visible.
const writeBytes = 64 << 10

// Write counts a write as server activity only if it blocked and then completed. The kernel buffers
// other writes even if the server is frozen.
func (c *conn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		began, n := time.Now(), 0
		n, err = c.Conn.Write(p[written:min(len(p), written+writeBytes)])
		written += n
		if n > 0 && time.Since(began) >= c.longWrite {
			c.activity.Add(1)
		}
	}
	return written, err
}

func (c *conn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
