package delay

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A step's clock is visible before the envelopes that it has moved are readable.
func TestABucketIsNotDroppedWithEnvelopesThatAreNotReadableYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isHeld atomic.Bool
		release := make(chan struct{})
		s := newStandOn(t, logstore.Options{Dir: "log", SegmentBytes: 1 << 20, FS: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && isHeld.Load() {
				<-release
			}
			return nil
		})})
		second := func() int64 { return 1000 }
		s.publish(1, second)
		s.releaseAfter(0)
		s.publish(1, second)

		isHeld.Store(true)
		var schedulers sync.WaitGroup
		for range 2 { // the first moves the second message to the bucket, and the other finds that due
			schedulers.Go(func() {
				if err := NewScheduler(s.opts).Release(t.Context()); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
			s.now.Add(2000)
		}
		close(release)
		schedulers.Wait()
		s.releaseAfter(0)
		s.check()
	})
}
