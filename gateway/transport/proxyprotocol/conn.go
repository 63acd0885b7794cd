// Package proxyprotocol reads a client's address from the PROXY protocol header that a load
// balancer sends at the start of a connection, or from an HTTP proxy's X-Forwarded-For. Start with
// Listener.
package proxyprotocol

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/protocols/stream"
)

// headerTimeout is how long a proxy may take to send its header.
const headerTimeout = 10 * time.Second

// Listener requires a header on each connection from a proxy. Other connections pass unchanged, so
// nobody else can claim a client address.
type Listener struct {
	net.Listener
	Proxies []netip.Prefix
	// Refused is called with the reason when a proxy's connection is closed.
	Refused func(proxy net.Addr, err error)
	// IsHTTP makes the header optional. The server must then call ClientOf for each request.
	IsHTTP bool
}

func (l *Listener) isProxy(ip netip.Addr) bool {
	ip = ip.Unmap().WithZone("")
	return slices.ContainsFunc(l.Proxies, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// Accept does not wait for the header: a connection from a proxy is a *Conn, which reads it later.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	tcp, isTCP := conn.(*net.TCPConn)
	if !isTCP {
		return conn, err
	}
	peer, _ := tcp.RemoteAddr().(*net.TCPAddr)
	if !l.isProxy(peer.AddrPort().Addr()) {
		return conn, nil
	}
	return &Conn{TCPConn: tcp, listener: l, remote: peer}, nil
}

// Conn is a connection from a proxy. It embeds the socket, which keeps vectored writes and
// CloseWrite. LocalAddr stays the socket's, because it identifies the listener.
type Conn struct {
	*net.TCPConn
	listener *Listener

	once   sync.Once
	remote *net.TCPAddr
	first  []byte // the client's first bytes, until Read has returned them
	err    error

	lacksHeader bool // only on an HTTP listener
}

// Handshake reads the header and waits for the client's first byte, once. If that fails, it closes
// the connection. It clears the read deadline, so a caller that sets one calls Handshake or
// RemoteAddr first.
func (c *Conn) Handshake() error {
	c.once.Do(func() {
		if c.err = c.readClient(); c.err == nil {
			return
		}
		// A health check may connect and disconnect, which is not worth logging.
		if _, isOp := errors.AsType[*net.OpError](c.err); !isOp && !errors.Is(c.err, io.EOF) {
			c.listener.Refused(c.remote, c.err)
		}
		c.Close() // the connection is closed either way
	})
	return c.err
}

func (c *Conn) readClient() error {
	if err := c.SetReadDeadline(time.Now().Add(headerTimeout)); err != nil {
		return err
	}
	var consumed bytes.Buffer
	client, err := readHeader(io.TeeReader(c.TCPConn, &consumed))
	if errors.Is(err, errNoHeader) && c.listener.IsHTTP {
		c.remote, c.first, c.lacksHeader = clientAddress(c.remote, netip.AddrPort{}), consumed.Bytes(), true
		return c.SetReadDeadline(time.Time{})
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("no PROXY protocol header received within %v", headerTimeout)
	} else if err != nil {
		return err
	}
	c.remote = clientAddress(c.remote, client)
	// A health check disconnects after its header. Wait for a first byte, so that no protocol sees
	// such a connection and logs a failure.
	first := make([]byte, 1)
	n, err := c.TCPConn.Read(first)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	c.first = first[:n]
	return c.SetReadDeadline(time.Time{})
}

// clientAddress returns the effective address of a connection. The loopback of a proxy on another
// machine is not the broker's, so a client there gets the proxy's address. A client that the proxy
// does not name may be anywhere, so it must not count as local.
func clientAddress(proxy *net.TCPAddr, named netip.AddrPort) *net.TCPAddr {
	ip := named.Addr().Unmap()
	if !ip.IsValid() {
		return &net.TCPAddr{IP: net.IPv4zero, Port: proxy.Port}
	}
	client := net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, named.Port()))
	if stream.IsLocal(client, nil) && !stream.IsLocal(proxy, nil) {
		return proxy
	}
	return client
}

// RemoteAddr waits for the header, and returns the client's address.
func (c *Conn) RemoteAddr() net.Addr {
	_ = c.Handshake() // after a failure the address is the proxy's, and nothing can be read
	return c.remote
}

func (c *Conn) Read(p []byte) (int, error) {
	if c.Handshake() != nil {
		return 0, io.EOF
	}
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.TCPConn.Read(p)
}

// WriteTo overrides the socket's method, which would copy the header too.
func (c *Conn) WriteTo(w io.Writer) (int64, error) {
	return io.Copy(w, struct{ io.Reader }{c})
}
