package container

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func up(kind, address string) link {
	return link{name: "eth0", up: true, kind: kind, addresses: []netip.Prefix{netip.MustParsePrefix(address)}}
}

func via(router string, links ...link) network {
	return network{links: links, routers: []netip.Addr{netip.MustParseAddr(router)}}
}

func TestOnlyAnEnginesBridgeIsRecognized(t *testing.T) {
	t.Parallel()
	docker := up("veth", "172.17.0.2/16")
	for _, c := range []struct {
		name string
		network
		want string
	}{
		{"docker run", via("172.17.0.1", docker), "[172.17.0.2/16]"},
		{"an idle tunnel device", via("172.17.0.1", link{kind: "ipip"}, docker), "[172.17.0.2/16]"},
		{"two networks", via("172.31.0.1", up("veth", "172.31.0.4/16"), up("veth", "192.168.16.2/20")), "[172.31.0.4/16 192.168.16.2/20]"},
		{"Podman", via("10.89.3.1", up("veth", "10.89.3.2/24")), "[10.89.3.2/24]"},
		{"a swarm's ingress overlay", via("172.17.0.1", up("veth", "10.0.0.7/24"), docker), "[172.17.0.2/16]"},

		{"no network", network{}, "[]"},
		{"host networking", via("172.20.0.1", up("", "172.20.0.9/16")), "[]"},
		{"host networking with a veth", via("172.17.0.1", docker, up("", "203.0.113.9/24")), "[]"},
		{"a host that is a container", via("172.17.0.1", docker, link{kind: "bridge"}), "[]"},
		{"a pod", network{inPod: true, links: []link{docker}}, "[]"},
		{"a pod without its variables", via("10.244.1.1", up("veth", "10.244.1.5/24")), "[]"},
		{"a routed pod", via("169.254.1.1", up("veth", "192.168.7.5/32")), "[]"},
		{"macvlan", via("172.20.0.1", up("macvlan", "172.20.0.9/16")), "[]"},
		{"slirp", via("10.0.2.2", up("tun", "10.0.2.100/24")), "[]"},
		{"a bridged home network", via("192.168.1.1", up("veth", "192.168.1.9/24")), "[]"},
		{"a bridged cloud network", via("172.31.0.1", up("veth", "172.31.0.9/20")), "[]"},
		{"a bridged office network", via("172.16.0.1", up("veth", "172.16.0.9/16")), "[]"},
		{"a router that is not the host", via("172.17.0.254", docker), "[]"},
		{"the gateway itself", network{links: []link{up("veth", "172.17.0.1/16")}}, "[]"},
	} {
		got, err := c.bridges()
		if fmt.Sprint(got) != c.want || (err != nil) != (got == nil) {
			t.Errorf("%s: %v (%v), want %s", c.name, got, err, c.want)
		}
	}
}

func TestClientsAreToldApartByTheirAddress(t *testing.T) {
	t.Parallel()
	bridges := Bridges{netip.MustParsePrefix("172.17.0.2/16"), netip.MustParsePrefix("172.19.0.5/16")}
	for ip, want := range map[string]Origin{
		"172.17.0.1": Host, "172.19.0.1": Host, "172.17.0.3": Neighbor, "172.19.200.1": Neighbor, "172.17.0.2": Self, "::1": Self,
		"172.18.0.1": Elsewhere, "192.168.1.7": Elsewhere, "203.0.113.9": Elsewhere, "2001:db8::1": Elsewhere,
	} {
		remote := &net.TCPAddr{IP: net.ParseIP(ip)}
		if got := bridges.Origin(remote); got != want || bridges.IsNear(remote) != (want == Host || want == Neighbor) {
			t.Errorf("%s has the origin %d, want %d; near: %t", ip, got, want, bridges.IsNear(remote))
		}
		if Bridges(nil).IsNear(remote) {
			t.Errorf("%s is near without a guess", ip)
		}
	}
}

func TestDockerDesktopsGatewayIsTheHostOnlyUnderDockerDesktop(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kernel, resolver string
		want             Origin
	}{
		{"6.10.14-linuxkit\n", "nameserver 127.0.0.11\n", Host},
		{"5.15.167.4-microsoft-standard-WSL2\n", "nameserver 192.168.65.7\n", Host},
		{"5.15.167.4-microsoft-standard-WSL2\n", "nameserver 10.255.255.254\n", Elsewhere},
		{"6.8.0-generic\n", "nameserver 192.168.65.1\n", Elsewhere}, // the router of a LAN
	} {
		n := via("172.17.0.1", up("veth", "172.17.0.2/16"))
		n.kernel, n.resolver = c.kernel, c.resolver
		bridges, _ := n.bridges()
		for ip, want := range map[string]Origin{"192.168.65.1": c.want, "192.168.65.2": Elsewhere, "172.17.0.1": Host} {
			if got := bridges.Origin(&net.TCPAddr{IP: net.ParseIP(ip)}); got != want {
				t.Errorf("on %q, %s has the origin %d, want %d", c.kernel, ip, got, want)
			}
		}
	}
}
