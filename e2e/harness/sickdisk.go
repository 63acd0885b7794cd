package harness

import (
	"fmt"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// sickDisk holds up the system calls with which one node writes to its disk (sickdisk_linux.go).
// No file system or device is touched, so a test that is killed leaves nothing behind.
type sickDisk struct {
	mu      sync.Mutex
	illness *illness // nil: the disk is sound
}

type illness struct {
	delay  time.Duration // of each call; 0: until it is cured
	writes bool          // writes and removals wait too, and not only syncs
	cured  chan struct{}
}

// SlowDisk makes each sync of the node take longer, also after a restart, until cure is called.
// Like HangDisk and FreezeDisk, it needs ClusterOptions.SickDisks.
func (b *Broker) SlowDisk(delay time.Duration) (cure func() error, err error) {
	return b.sicken(&illness{delay: delay})
}

// HangDisk holds all syncs of the node, as a lost volume does behind the page cache.
func (b *Broker) HangDisk() (cure func() error, err error) { return b.sicken(&illness{}) }

// FreezeDisk holds the node's writes too, as a frozen file system does.
func (b *Broker) FreezeDisk() (cure func() error, err error) { return b.sicken(&illness{writes: true}) }

func (b *Broker) sicken(ill *illness) (cure func() error, err error) {
	d := b.sick
	if d == nil {
		return nil, fmt.Errorf("%s was not started with a disk that can be sick", b.Name)
	}
	if sim.Running() {
		b.host.SetDisk(sim.DiskFault{Delay: ill.delay, Hung: ill.delay == 0, Writes: ill.writes})
		return func() error { b.host.SetDisk(sim.DiskFault{}); return nil }, nil
	}
	ill.cured = make(chan struct{})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.illness = ill
	return sync.OnceValue(func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.illness = nil
		close(ill.cured)
		return nil
	}), nil
}

// SickDisks returns why the disks of nodes cannot be made sick, or nil. That takes Linux 5.5.
var SickDisks = sync.OnceValue(func() error {
	if sim.Running() {
		return nil
	}
	p, err := new(sickDisk).start(func() (*process, error) {
		return startProcess("true", "/dev/null", nil, []string{"true"})
	})
	if err != nil {
		return err
	}
	return p.fate()
})
