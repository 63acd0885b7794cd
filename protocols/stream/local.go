package stream

import "net"

// IsLocal reports whether a client's address is on this machine. The function near may be nil; it
// names further addresses that count, such as that of a container's host.
func IsLocal(remote net.Addr, near func(net.Addr) bool) bool {
	switch a := remote.(type) {
	case *net.TCPAddr:
		return a.IP.IsLoopback() || near != nil && near(a)
	case *net.UnixAddr:
		return true
	}
	return false
}

// IsLocalClient is like IsLocal, for a connection. A client that an HTTP proxy has forwarded is
// never local, even if the proxy runs on this machine.
func IsLocalClient(conn net.Conn, near func(net.Addr) bool) bool {
	if web, is := conn.(interface{ IsForwarded() bool }); is && web.IsForwarded() {
		return false
	}
	return IsLocal(conn.RemoteAddr(), near)
}

// IsLocalHost reports whether the host of a URL is this machine, without asking DNS.
func IsLocalHost(name string) bool {
	return name == "localhost" || IsLocal(&net.TCPAddr{IP: net.ParseIP(name)}, nil)
}
