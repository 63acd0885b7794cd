// Package container detects whether a client of a containerized broker runs on the same host.
//
// A false positive would admit remote clients, so the package recognizes only the default private
// bridge network of Docker and Podman. It sends no packets. Start with Discover.
package container

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// Origin says where a client runs.
type Origin int

const (
	Elsewhere Origin = iota // not known to be on this machine
	Self                    // from an address of this container
	Host                    // from the bridge's gateway or Docker Desktop's, which relay published ports
	Neighbor                // in another container on the same bridge
)

// Bridges are the container's addresses on the engine's bridges, and desktopHost if the engine is
// Docker Desktop. nil means that no client is recognized as local.
type Bridges []netip.Prefix

// desktopHost is the source address of the host's clients under Docker Desktop. Under another
// engine, it may be a LAN's router.
var desktopHost = netip.MustParsePrefix("192.168.65.1/32")

// link is a network interface other than the loopback.
type link struct {
	name      string
	up        bool
	kind      string // "veth", "bridge", "macvlan" and so on; empty for hardware
	addresses []netip.Prefix
}

// network describes the network as the process sees it.
type network struct {
	inPod    bool
	kernel   string // kernel release
	resolver string // the content of resolv.conf
	links    []link
	routers  []netip.Addr // the next hops of all routes
}

// Discover returns the bridges of this process's container, or why it cannot identify any.
func Discover() (Bridges, error) {
	n, err := readNetwork()
	if err != nil {
		return nil, err
	}
	_, n.inPod = os.LookupEnv("KUBERNETES_SERVICE_HOST")
	return n.bridges()
}

func (n network) bridges() (found Bridges, err error) {
	if n.inPod {
		return nil, errors.New("the broker runs in a Kubernetes pod, where clients from anywhere can arrive through the network gateway")
	}
	for _, l := range n.links {
		// The kernel puts idle tunnel devices into every namespace, so skip those. A bridge, even an idle
		// one, indicates the host's own namespace.
		if !l.up && l.kind != "bridge" {
			continue
		}
		if l.kind != "veth" {
			return nil, fmt.Errorf("the interface %s does not lead to a container bridge", l.name)
		}
		for _, own := range l.addresses {
			if n.isBridge(own) {
				found = append(found, own)
			}
		}
	}
	if len(found) == 0 {
		return nil, errors.New("none of the subnets is a default Docker or Podman subnet")
	}
	if n.inDockerDesktop() {
		found = append(found, desktopHost)
	}
	return found, nil
}

// inDockerDesktop recognizes the virtual machine of Docker Desktop by its kernel, or on Windows,
// where it has the kernel of WSL, by its name server.
func (n network) inDockerDesktop() bool {
	return strings.Contains(n.kernel, "linuxkit") ||
		strings.Contains(n.kernel, "microsoft") && strings.Contains(n.resolver, "192.168.65.")
}

// pools are the ranges from which engines take subnets by default, with the subnets' prefix length.
// A subnet that somebody chose may be a LAN that is bridged in, or an overlay across machines.
var pools = []struct {
	within netip.Prefix
	bits   int
}{
	{netip.MustParsePrefix("172.17.0.0/16"), 16}, // Docker
	{netip.MustParsePrefix("172.18.0.0/15"), 16},
	{netip.MustParsePrefix("172.20.0.0/14"), 16},
	{netip.MustParsePrefix("172.24.0.0/13"), 16},
	{netip.MustParsePrefix("192.168.0.0/16"), 20},
	{netip.MustParsePrefix("10.88.0.0/16"), 16}, // Podman
	{netip.MustParsePrefix("10.89.0.0/16"), 24},
}

// isBridge reports whether the subnet of a local address looks like a container engine's default
// subnet.
func (n network) isBridge(own netip.Prefix) bool {
	otherRouter := func(r netip.Addr) bool { return own.Contains(r) && r != gateway(own) }
	if own.Addr() == gateway(own) || slices.ContainsFunc(n.routers, otherRouter) {
		return false
	}
	for _, p := range pools {
		if own.Bits() == p.bits && p.within.Contains(own.Addr()) {
			return true
		}
	}
	return false
}

// gateway returns the subnet's first address, which an engine gives to the host.
func gateway(own netip.Prefix) netip.Addr { return own.Masked().Addr().Next() }

// Origin returns where the client with this remote address runs.
func (b Bridges) Origin(remote net.Addr) Origin {
	tcp, is := remote.(*net.TCPAddr)
	if !is {
		return Elsewhere
	}
	ip := tcp.AddrPort().Addr().Unmap()
	for _, own := range b {
		switch {
		case own == desktopHost:
			if own.Contains(ip) {
				return Host
			}
		case ip == own.Addr() || ip.IsLoopback():
			return Self
		case ip == gateway(own):
			return Host
		case own.Contains(ip):
			return Neighbor
		}
	}
	return Elsewhere
}

// IsNear reports whether a client runs on the host or in a neighboring container. The container's
// own address does not count, because rootless Podman relays all clients from it.
func (b Bridges) IsNear(remote net.Addr) bool {
	o := b.Origin(remote)
	return o == Host || o == Neighbor
}
