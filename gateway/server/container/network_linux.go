//go:build linux && !portable

package container

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// readNetwork asks the kernel for interfaces and routes, which needs no capability.
func readNetwork() (n network, err error) {
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease") // if these files are unreadable, Docker Desktop is not recognized
	resolver, _ := os.ReadFile("/etc/resolv.conf")
	n.kernel, n.resolver = string(kernel), string(resolver)
	kinds := map[string]string{}
	linkErr := dump(unix.RTM_GETLINK, unix.SizeofIfInfomsg, func(attributes []byte) {
		name := unix.ByteSliceToString(attribute(attributes, unix.IFLA_IFNAME))
		kinds[name] = unix.ByteSliceToString(attribute(attribute(attributes, unix.IFLA_LINKINFO), unix.IFLA_INFO_KIND))
	})
	routeErr := dump(unix.RTM_GETROUTE, unix.SizeofRtMsg, func(attributes []byte) {
		if router, ok := netip.AddrFromSlice(attribute(attributes, unix.RTA_GATEWAY)); ok {
			n.routers = append(n.routers, router)
		}
	})
	interfaces, err := net.Interfaces()
	if err := errors.Join(linkErr, routeErr, err); err != nil {
		return n, fmt.Errorf("reading the network's layout: %w", err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagLoopback != 0 {
			continue
		}
		addresses, err := i.Addrs()
		if err != nil {
			return n, fmt.Errorf("reading the addresses of %s: %w", i.Name, err)
		}
		l := link{name: i.Name, up: i.Flags&net.FlagUp != 0, kind: kinds[i.Name]}
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				l.addresses = append(l.addresses, p)
			}
		}
		n.links = append(n.links, l)
	}
	return n, nil
}

// dump calls each with the attributes of every row of an rtnetlink(7) table. header is the size of
// a row's fixed part.
func dump(request, header int, each func(attributes []byte)) error {
	table, err := syscall.NetlinkRIB(request, unix.AF_UNSPEC)
	if err != nil {
		return err
	}
	rows, err := syscall.ParseNetlinkMessage(table)
	for _, row := range rows {
		if row.Header.Type != unix.NLMSG_DONE && len(row.Data) >= header {
			each(row.Data[header:])
		}
	}
	return err
}

// attribute returns the value of an attribute, or nil. Package syscall cannot read nested ones.
func attribute(b []byte, want uint16) []byte {
	for len(b) >= unix.SizeofRtAttr {
		size, kind := int(binary.NativeEndian.Uint16(b)), binary.NativeEndian.Uint16(b[2:])
		if size < unix.SizeofRtAttr || size > len(b) {
			break
		}
		if kind&^unix.NLA_F_NESTED == want {
			return b[unix.SizeofRtAttr:size]
		}
		b = b[min(len(b), (size+unix.RTA_ALIGNTO-1)&^(unix.RTA_ALIGNTO-1)):]
	}
	return nil
}
