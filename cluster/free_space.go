package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Every node stores every message, so the fullest disk of the live members blocks the publishers on
// all nodes. A node decides before it proposes, because a committed entry cannot be rejected.

const (
	// The default of logstore.Options.FreeMin is a twentieth of the disk, within these bounds.
	freeMinLow  = 32 << 20
	freeMinHigh = 256 << 20
	// timesStored is the peak number of copies of a message on one disk: in the Raft log, in the
	// stream and in the node's log.
	timesStored = 3
	// admitPause is the polling interval of a proposal that is waiting for admission.allowance.
	admitPause = beatEvery / 10
)

// defaultFreeMin returns the free space that the replicated log and the cleaner need on a
// directory's disk.
func defaultFreeMin(dir string) int64 {
	size, err := vfs.DiskSize(dir)
	if err != nil {
		return freeMinLow
	}
	return min(max(size/20, freeMinLow), freeMinHigh, size/3)
}

type memberFreeSpace struct {
	node string
	logstore.FreeSpace
}

// usable returns the bytes that publishers may fill before the alarm has reached all nodes.
func (r *memberFreeSpace) usable() int64 { return r.Free - r.Min/2 }

// admission holds the disk space information used to admit proposals that add records.
type admission struct {
	fullest atomic.Pointer[memberFreeSpace] // nil: no disk has an alarm limit
	own     atomic.Pointer[logstore.Store]  // set before fullest
	// allowance is how many bytes this node may propose until the next heartbeat. It slows
	// publishers down near the limit, so that they cannot fill a disk between two heartbeats.
	allowance atomic.Int64
}

// Admit implements logstore.Sequencer.
func (r *replicatedLog) Admit(ctx context.Context, bytes int, moves bool) error {
	for size := int64(bytes); ; {
		disk := r.admission.fullest.Load()
		if disk == nil {
			return nil
		}
		// fullest is up to one heartbeat old, but the log and the metrics report a local alarm at once.
		if own := r.admission.own.Load().FreeSpace(); own.Alarm && !disk.Alarm {
			disk = &memberFreeSpace{r.o.Node, own}
		}
		if err := cmp.Or(r.Available(), disk.refusal(size, moves)); err != nil {
			return err
		}
		if r.admission.allowance.Add(-size)+size > 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(admitPause):
		}
	}
}

func (r *memberFreeSpace) refusal(size int64, moves bool) error {
	fits := timesStored*size <= r.Free-r.Min/4
	if fits && !r.Alarm {
		return nil
	}
	where := fmt.Sprintf("the data directory of node '%s'", r.node)
	if err := r.Refusal(where, moves); err != nil || fits {
		return err
	}
	return &logstore.DiskFullError{Dir: where, Err: fmt.Errorf("%w: %d MiB are free, but replicating %d MiB needs %d times that size",
		vfs.ErrNoSpace, r.Free>>20, size>>20, timesStored)}
}

// DiskAlarm implements logstore.Sequencer.
func (r *replicatedLog) DiskAlarm() bool {
	disk := r.admission.fullest.Load()
	return disk != nil && disk.Alarm
}

// FullestDisk returns the disk of the live member that is nearest to its alarm.
func (n *Node) FullestDisk() logstore.FreeSpace {
	if disk := n.replicated.admission.fullest.Load(); disk != nil {
		return disk.FreeSpace
	}
	return n.store.FreeSpace()
}

// disks returns the disks of the live members, the fullest first. Members of an older release do
// not report theirs.
func (s situation) disks(own logstore.FreeSpace) (disks []memberFreeSpace, live int) {
	for _, p := range s.peers {
		switch {
		case !p.Live:
			continue
		case p.Name == s.self.Node && own.Min > 0:
			disks = append(disks, memberFreeSpace{p.Name, own})
		case p.beatIsCurrent() && p.beat.Disk.Min > 0:
			disks = append(disks, memberFreeSpace{p.Name, p.beat.Disk})
		}
		live++
	}
	slices.SortStableFunc(disks, func(a, b memberFreeSpace) int {
		switch {
		case a.Alarm == b.Alarm:
			return cmp.Compare(a.usable(), b.usable())
		case a.Alarm:
			return -1
		}
		return 1
	})
	return disks, live
}

// watchFreeSpace keeps the admission up to date until the node is closed.
func (n *Node) watchFreeSpace() {
	// Clear the limit on exit, so that waiting proposals proceed and get the closed sender's error.
	defer n.replicated.admission.fullest.Store(nil)
	n.every(beatEvery, n.updateAdmission)
}

func (n *Node) updateAdmission() {
	a := &n.replicated.admission
	disks, live := n.situation(time.Now()).disks(n.store.FreeSpace())
	if len(disks) > 0 && disks[0].Alarm {
		n.alarmMin.Store(disks[0].Min)
	} else {
		n.alarmMin.Store(0)
	}
	if len(disks) == 0 {
		a.fullest.Store(nil)
		return
	}
	disk, was := &disks[0], n.replicated.DiskAlarm()
	// The report may be one heartbeat old, and the allowance lasts for another one.
	a.allowance.Store(disk.usable()/int64(2*timesStored*live) - n.replicated.out.waitingBytes())
	a.own.Store(n.store)
	a.fullest.Store(disk)
	switch {
	case disk.Alarm && !was && disk.node != n.o.Node: // logstore logs local alarms
		n.o.log.Warnf("%s", disk.alarmText())
	case was && !disk.Alarm:
		n.o.log.Infof("the disk alarm has cleared on all nodes; publishers are unblocked")
	}
}

func (r *memberFreeSpace) alarmText() string {
	return fmt.Sprintf("disk alarm on node '%s': %d MiB are free, and %d MiB must stay free; publishers are blocked "+
		"on all nodes until messages are consumed or disk space is freed", r.node, r.Free>>20, r.Min>>20)
}

// diskWarnings returns a warning for each member with a disk alarm or with damage.
func (s situation) diskWarnings(own logstore.FreeSpace) (warnings []string) {
	disks, _ := s.disks(own)
	for _, r := range disks {
		if r.Alarm {
			warnings = append(warnings, r.alarmText())
		}
	}
	for _, name := range s.damagedMembers() {
		warnings = append(warnings, fmt.Sprintf("the log of node '%s' is damaged, and no other node has sent "+
			"sound data yet; its log names the file", name))
	}
	return warnings
}

// crowdsDisk reports whether a replicated log of this size adds much to a disk alarm.
func (n *Node) crowdsDisk(bytes int64) bool {
	margin := n.alarmMin.Load()
	return margin > 0 && bytes > margin/4
}
