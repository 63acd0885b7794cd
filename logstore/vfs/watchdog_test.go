package vfs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAWatchdogTellsAHungDiskFromASlowOne(t *testing.T) {
	t.Parallel()
	for _, held := range []OpKind{OpWrite, OpSync} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 8 * time.Second
			var delay atomic.Int64
			disk := NewMem()
			if err := disk.MkdirAll("data"); err != nil {
				t.Fatal(err)
			}
			w := Watch(NewFault(disk, func(op Op) error {
				if op.Kind == held {
					time.Sleep(time.Duration(delay.Load()))
				}
				return nil
			}), "data", limit)
			defer w.Close()
			hangsWith := func(d time.Duration) (hangs bool) {
				delay.Store(int64(d))
				for range 1000 {
					time.Sleep(limit / 100)
					hangs = hangs || w.Hangs()
				}
				return hangs
			}
			if hangsWith(limit - time.Second) {
				t.Errorf("a slow %v is taken for a hung disk", held)
			}
			if !hangsWith(2 * limit) {
				t.Errorf("a hung %v is not noticed", held)
			}
			if hangsWith(0); w.Hangs() {
				t.Error("the disk's return is not noticed")
			}
			if names, err := disk.List("data"); len(names) > 0 || err != nil {
				t.Errorf("the directory holds %q, %v", names, err)
			}
		})
	}
}
