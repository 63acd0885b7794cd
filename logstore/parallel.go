package logstore

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// InParallel calls do with 0 to n-1 on at most workers goroutines, which spawn starts, and waits
// for all calls. A nil spawn starts plain goroutines. InParallel is meant for calls that commit:
// concurrent transactions share a disk sync, and in a cluster their round trips overlap.
func InParallel(spawn func(func()), workers, n int, do func(i int)) {
	if n == 1 {
		do(0)
		return
	}
	if spawn == nil {
		spawn = func(f func()) { go f() }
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

// TryInParallel is InParallel for calls that can fail. It makes all calls, and returns the error of
// the lowest i that has one.
func TryInParallel(spawn func(func()), workers, n int, do func(i int) error) error {
	errs := make([]error, n)
	InParallel(spawn, workers, n, func(i int) { errs[i] = do(i) })
	return cmp.Or(errs...)
}
