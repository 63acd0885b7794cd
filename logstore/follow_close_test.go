package logstore

import (
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// The store follows on from its last entry after a restart, so it would never see the large one
// again.
func TestAFollowerThatClosesOnAFullDiskSkipsNoTransaction(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	o := openStaging(t, disk)
	disk.SetCapacity(disk.Used())
	before := o.count
	o.deliver(proposalOf(AppendBatch(1, batchOf(1, strings.Repeat("x", minSegmentBytes)))), proposalOf(AppendBatch(1, batchOf(2, "small"))))
	await(t, o.s.WaitsForSpace)
	o.s.Close() // its last checkpoint may find no room
	disk.SetCapacity(-1)
	s := openMem(t, disk)
	defer mustClose(t, s)
	if seq, _ := s.Hash(); seq != before {
		t.Errorf("the log ends with transaction %d, and lacks %d", seq, before+1)
	}
}
