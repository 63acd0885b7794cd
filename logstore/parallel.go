package logstore

import (
	"sync"
	"sync/atomic"
)

// InParallel calls do with 0 to n-1 on at most workers goroutines, which spawn starts, and waits
// for all calls. It is meant for calls that commit: concurrent transactions share a disk sync, and
// in a cluster their round trips overlap.
func InParallel(spawn func(func()), workers, n int, do func(i int)) {
	if n == 1 {
		do(0)
		return
	}
	var next atomic.Int64
	var running sync.WaitGroup
	for range min(n, workers) {
		running.Add(1)
		spawn(func() {
			defer running.Done()
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				do(i - 1)
			}
		})
	}
	running.Wait()
}
