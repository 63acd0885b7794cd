package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// In the scene "alarm", one node's free space is below storage.free_min for a while. Writes to its
// disk still succeed. As a scene, it can coincide with any fault of that node.

const alarmFreeMin = 256 << 20

// lowDisks is the nodes' file system in a history with disk alarms.
type lowDisks struct {
	vfs.FS
	vfs.Linker
	w *world
}

func (d lowDisks) Free(dir string) (int64, error) {
	if low := d.w.lowDisk.Load(); low != nil && strings.HasPrefix(dir, low.dir) {
		return low.free, nil
	}
	return d.FS.Free(dir)
}

type lowDisk struct {
	dir  string
	free int64
}

// avoidAlarms draws a quota instead of an alarm in two cases. A node that idles for a week would
// measure its disk too often. And an alarm drops undelivered messages
// (docs/develop/undelivered.md).
func (d *drawer) avoidAlarms() {
	if !d.has("idle") && !slices.ContainsFunc(d.flows, keeps) {
		return
	}
	for i, s := range d.script {
		if s.verb == "alarm" {
			d.script[i].verb = "ration"
		}
	}
}

// prepareAlarms returns the nodes' further environment.
func (w *world) prepareAlarms() []string {
	if !w.script.has("alarm") {
		return nil
	}
	vfs.OS = lowDisks{vfs.OS, vfs.OS.(vfs.Linker), w} // each history has its own process
	return []string{fmt.Sprint("POLYLOG_STORAGE_FREE_MIN=", alarmFreeMin)}
}

// raiseDiskAlarm sometimes leaves enough space for moving records, such as dead letters.
func raiseDiskAlarm(s scene, hold time.Duration) {
	defer s.during(&s.unhealed, resumeLimit+wholeLimit)()
	defer s.during(&s.alarms, 2*followingTime)() // a node measures its disk each second
	low := &lowDisk{s.cluster.Nodes[rand.IntN(s.nodes)].Dir, alarmFreeMin / 8 * (4 + rand.Int64N(4))}
	s.lowDisk.Store(low)
	time.Sleep(hold)
	s.lowDisk.CompareAndSwap(low, nil)
}
