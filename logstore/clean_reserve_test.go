package logstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAFullDiskIsCleanedAlthoughEverySegmentHasLiveRecords(t *testing.T) {
	t.Parallel()
	const segmentBytes, diskBytes = 8 << 20, 40 << 20
	for _, keptBytes := range []int{1 << 10, 40 << 10} { // beside each 60 KiB that are deleted
		t.Run(fmt.Sprint(keptBytes), func(t *testing.T) {
			t.Parallel()
			disk := vfs.NewMem()
			disk.SetCapacity(diskBytes)
			options := func(o *Options) { o.SegmentBytes = segmentBytes }
			s := openMem(t, disk, options)
			kept, busy := newShard(t, s, "kept"), newShard(t, s, "busy")
			small, large := strings.Repeat("k", keptBytes), strings.Repeat("x", 60<<10)
			publish := func() error {
				_, err := s.Commit(t.Context(), Txn{Do: []Op{
					AppendBatch(kept, batchOf(1, small)), AppendBatch(busy, batchOf(1, large)),
				}})
				return err
			}
			var err error
			var published int64
			for err = publish(); err == nil; err = publish() {
				published++
			}
			if !errors.As(err, new(*DiskFullError)) {
				t.Fatalf("the disk is not full: %v", err)
			}
			if taken := published * int64(keptBytes+len(large)); taken < diskBytes*4/5 {
				t.Errorf("the disk took only %d bytes", taken)
			}
			mustClose(t, s)
			disk.SetCapacity(disk.Used()) // another program takes the rest
			s = openMem(t, disk, options)
			mustCommit(t, s, TrimBefore(busy, published))
			await(t, func() bool { return s.Stats().ReclaimedBytes > published*int64(len(large))/2 })
			await(t, func() bool { return publish() == nil })
			if live, _ := s.Live(kept); live != published+1 {
				t.Errorf("%d of %d records are left", live, published+1)
			}
			mustClose(t, s)
			if report := mustCheck(t, disk); !report.OK() {
				t.Errorf("the check found %v", report.Problems)
			}
		})
	}
}

func TestTheCleaningReserveIsGivenBackWhenTheDiskHasRoom(t *testing.T) {
	t.Parallel()
	const segmentBytes = 1 << 20
	disk := vfs.NewMem()
	disk.SetCapacity(2 * segmentBytes)
	s := openMem(t, disk, func(o *Options) { o.SegmentBytes = segmentBytes })
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	if s.cleaner.reserve.held() == 0 {
		t.Fatal("a small disk has no reserve for cleaning")
	}
	disk.SetCapacity(1 << 30)
	await(t, func() bool {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, strings.Repeat("x", 60<<10))))
		return s.cleaner.reserve.held() == 0
	})
}
