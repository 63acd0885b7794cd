package cluster

import (
	"context"
	"math"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// tightDisk is the real disk, except that it reports little free space until a copy begins.
type tightDisk struct {
	vfs.FS
	free         int64
	roomyAnswers atomic.Int64 // this many calls of Free get the true answer
}

func (d *tightDisk) Create(name string) (vfs.File, error) {
	if copying, _ := logstore.Unfinished(d.FS, filepath.Dir(name)); copying {
		d.roomyAnswers.Store(math.MaxInt64)
	}
	return d.FS.Create(name)
}

func (d *tightDisk) Free(dir string) (int64, error) {
	if d.roomyAnswers.Add(-1) >= 0 {
		return d.FS.Free(dir)
	}
	return d.free, nil
}

func TestADamagedLogIsDeletedIfACopyDoesNotFitBesideIt(t *testing.T) {
	t.Parallel()
	url, dir := leftCluster(t)
	damageSegments(t, dir)
	disk := &tightDisk{FS: vfs.OS, free: 32 << 10}
	n, _, err := tryJoinWith(t, url, "n2", logstore.Options{Dir: dir, FS: disk, FreeMin: 1})
	must(t, err)
	if aside, _ := filepath.Glob(filepath.Join(dir, asideLog+"*")); len(aside) > 0 || !has(n.store, "kept") {
		t.Errorf("the node lacks the cluster's state, or has set aside %q", aside)
	}
}

// The log may hold the only copy of confirmed messages. The disk is full from the start, or fills
// just after the node has found that the copy fits.
func TestASoundLogIsNeverDeletedToMakeRoomForACopy(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n, _ := mustJoin(t, outsideServer(t), "n1", t.TempDir())
	offered := offer{Node: "gone", Identity: n.s.identity, Files: []logstore.SnapshotFile{{Size: 100}}}
	for roomyAnswers := range int64(2) {
		dir, disk := t.TempDir(), &tightDisk{FS: vfs.OS}
		serveAlone(t, dir, func(s *logstore.Store) { put(t, s, "alone", make([]byte, 1000)) })
		disk.roomyAnswers.Store(roomyAnswers)
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // the node neither waits for room nor copies
		if n.takeOffer(ctx, logstore.Options{Dir: dir, FS: disk}, offered, &copyReason{keep: true}, &position{}) == nil {
			t.Fatal("a copy that nobody offers was taken")
		}
		if aside, _ := filepath.Glob(filepath.Join(dir, asideLog+"*")); len(aside) > 0 {
			dir = aside[0]
		}
		serveAlone(t, dir, func(s *logstore.Store) {
			if !has(s, "alone") {
				t.Error("what was confirmed alone is lost")
			}
		})
	}
}
