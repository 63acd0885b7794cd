package proxyprotocol

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/protocols/stream"
)

var (
	errNotForwarded = errors.New("a request from an address in proxy.from needs X-Forwarded-For or the PROXY protocol")
	errForwardedFor = errors.New("an entry of X-Forwarded-For is not an IP address")
)

// ClientOf returns the address of the client that sent a request on conn, given the request's
// X-Forwarded-For headers. They count only if the connection comes from a proxy and has no PROXY
// header.
func ClientOf(conn net.Conn, forwardedFor []string) (net.Addr, error) {
	if encrypted, is := conn.(interface{ NetConn() net.Conn }); is {
		conn = encrypted.NetConn()
	}
	c, is := conn.(*Conn)
	if !is || !c.lacksHeader {
		return conn.RemoteAddr(), nil
	}
	ip, err := c.listener.forwardedFor(strings.Join(forwardedFor, ","))
	if err != nil {
		c.listener.Refused(c.TCPConn.RemoteAddr(), err)
		return nil, err
	}
	client := &net.TCPAddr{IP: ip.AsSlice(), Port: c.remote.Port}
	if stream.IsLocal(client, nil) { // a proxy may pass on a header that its client has written
		client.IP = net.IPv4zero
	}
	return client, nil
}

// forwardedFor returns the last entry that is not a proxy, because the client controls all earlier
// entries. If all are proxies, it returns the first.
func (l *Listener) forwardedFor(list string) (ip netip.Addr, err error) {
	if list == "" {
		return ip, errNotForwarded
	}
	for _, entry := range slices.Backward(strings.Split(list, ",")) {
		entry = strings.TrimSpace(entry)
		if host, _, err := net.SplitHostPort(entry); err == nil {
			entry = host
		}
		if ip, err = netip.ParseAddr(strings.Trim(entry, "[]")); err != nil {
			return ip, errForwardedFor
		}
		if !l.isProxy(ip) {
			break
		}
	}
	return ip, nil
}
