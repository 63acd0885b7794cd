package faults

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// stalls measures for how long the machine holds up a process that does nothing but sync a few
// bytes, and sleep. A test that limits the time of a broker adds what this says to the limit: the
// limit is strict while the machine is idle, and a disk or a processor that is busy with something
// else does not fail the test.
type stalls struct {
	mu      sync.Mutex
	longest time.Duration
	began   time.Time // of the sync that goes on now
}

// stallsWeigh is how many syncs follow each other until a message is confirmed by a cluster, and a
// little more.
const stallsWeigh = 5

// watchStalls measures until the test ends.
func watchStalls(t testing.TB) *stalls {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "synced"))
	must(t, err)
	s, stop, done := &stalls{began: time.Now()}, make(chan struct{}), make(chan struct{})
	t.Cleanup(func() { close(stop); <-done })
	go func() {
		defer close(done)
		defer f.Close() // nobody reads it
		for {
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
			if _, err := f.WriteAt([]byte("synced"), 0); err != nil || f.Sync() != nil {
				t.Errorf("the file that measures the disk cannot be written: %v", err)
				return
			}
			s.mu.Lock()
			s.longest, s.began = max(s.longest, time.Since(s.began)), time.Now()
			s.mu.Unlock()
		}
	}()
	return s
}

// allowance returns what the longest stall since the last call adds to a limit.
func (s *stalls) allowance() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	longest := max(s.longest, time.Since(s.began))
	s.longest = 0
	return stallsWeigh * longest
}
