package transaction

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAFormerCoordinatorLeavesTheTransactionAlone(t *testing.T) {
	f := onDisk(t, vfs.NewMem())
	p := f.newProducer("a")
	f.opts.Mine = func(string, string) bool { return false }
	f.must(f.write(p, f.events, 1)) // a partition's leader need not be the coordinator

	f.expectError(f.end(p, true), ErrNotCoordinator)
	f.expectError(f.end(p, false), ErrNotCoordinator)
	f.expectError(f.Add(t.Context(), *p, []Partition{f.queue}), ErrNotCoordinator)
	_, err := f.Init(t.Context(), *p, time.Minute)
	f.expectError(err, ErrNotCoordinator)
	f.expectCommitted(0, 0)

	f.opts.Mine = nil
	f.must(f.end(p, true))
	f.expectCommitted(1, 0)
}
