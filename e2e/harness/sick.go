package harness

import (
	"errors"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
)

var errNotSimulated = errors.New("only a simulation has sick disks and thin links")

// SlowDisk makes each sync of the node take longer, also after a restart, until cure is called.
// Like HangDisk and FreezeDisk, it needs a simulation.
func (b *Broker) SlowDisk(delay time.Duration) (cure func() error, err error) {
	return b.sicken(sim.DiskFault{Delay: delay})
}

// HangDisk holds all syncs of the node, as a lost volume does behind the page cache.
func (b *Broker) HangDisk() (cure func() error, err error) {
	return b.sicken(sim.DiskFault{Hung: true})
}

// FreezeDisk holds the node's writes too, as a frozen file system does.
func (b *Broker) FreezeDisk() (cure func() error, err error) {
	return b.sicken(sim.DiskFault{Hung: true, Writes: true})
}

func (b *Broker) sicken(f sim.DiskFault) (cure func() error, err error) {
	if !sim.Running() {
		return nil, errNotSimulated
	}
	b.host.SetDisk(f)
	return func() error { b.host.SetDisk(sim.DiskFault{}); return nil }, nil
}

// Thin limits what a node sends to the others, and what they send to it, until heal is called. It
// needs a simulation.
func (n *Network) Thin(node, kilobits int) (heal func() error, err error) {
	if !sim.Running() {
		return nil, errNotSimulated
	}
	n.hosts[node].Throttle(kilobits * 1000 / 8)
	return func() error { n.hosts[node].Throttle(0); return nil }, nil
}
