//go:build linux && !portable

package harness

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/prometheus/procfs"
)

// Listening returns the TCP addresses on which the broker's own process listens.
func (b *Broker) Listening() (addresses []string, err error) {
	const listen = 0x0a // the state of a socket
	p, err := procfs.NewProc(b.Pid())
	if err != nil {
		return nil, err
	}
	own, filesErr := p.FileDescriptorTargets()
	proc, err := procfs.NewFS(fmt.Sprint("/proc/", b.Pid()))
	if err = errors.Join(err, filesErr); err != nil {
		return nil, err
	}
	//lint:ignore SA1019 netlink, the replacement, sees only the caller's network namespace
	sockets, err := proc.NetTCP()
	//lint:ignore SA1019 as above
	sockets6, _ := proc.NetTCP6() // a machine may have no IPv6
	for _, s := range append(sockets, sockets6...) {
		if s.St == listen && slices.Contains(own, fmt.Sprintf("socket:[%d]", s.Inode)) {
			addresses = append(addresses, net.JoinHostPort(s.LocalAddr.String(), strconv.FormatUint(s.LocalPort, 10)))
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), err
}
