package logstore

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestDiskSpaceIsGivenBackInSteps(t *testing.T) {
	t.Parallel()
	const step = minSegmentBytes / 8
	disk := vfs.NewMem()
	var removed atomic.Int64
	s := openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		isLog := strings.HasSuffix(op.Name, spareSuffix) || strings.HasSuffix(op.Name, segmentSuffix)
		info, err := disk.Stat(op.Name)
		if err != nil || !isLog || op.Kind != vfs.OpRemove {
			return nil
		}
		if removed.Add(1) <= 3 && info.Size > step {
			t.Errorf("%s is removed with %d bytes at once", op.Name, info.Size)
		}
		return nil
	}), func(o *Options) { o.shrinkBytes = step })
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	fill(t, s, sh, 62*8, 1)
	mustCommit(t, s, TrimBefore(sh, 62*8))
	await(t, func() bool { s.cleaner.wake(); return removed.Load() >= 3 })
}

func TestAFileWithAnotherNameIsNotShrunk(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	s := openMem(t, disk, func(o *Options) { o.shrinkBytes = minSegmentBytes / 8 })
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	fill(t, s, sh, 62*4, 1)
	await(t, func() bool { return s.Stats().LiveBytes > 2*minSegmentBytes })
	first := "d/" + segmentName(1, 0)
	before, err := disk.Stat(first)
	if err != nil || disk.Link(first, "kept") != nil {
		t.Fatalf("the first segment got no other name: %v", err)
	}
	mustCommit(t, s, TrimBefore(sh, 62*4))
	await(t, func() bool {
		s.cleaner.wake()
		_, live := disk.Stat(first)
		_, spare := disk.Stat(spareName(first))
		return live != nil && spare != nil
	})
	if after, err := disk.Stat("kept"); err != nil || after.Size != before.Size {
		t.Errorf("the other name has %d of %d bytes: %v", after.Size, before.Size, err)
	}
}
