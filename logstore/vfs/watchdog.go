package vfs

import (
	"path/filepath"
	"sync/atomic"
	"time"
)

const (
	// probeName is the Watchdog's file, which is unlinked right after it is created.
	probeName      = "disk-probe"
	probesPerLimit = 8
)

// Watchdog detects a hung disk by periodically writing and syncing its own file. That also covers
// other writers on the same disk. An I/O error counts as a response. A nil one reports no hang.
type Watchdog struct {
	fs         FS
	name       string
	limit      time.Duration
	file       File
	waited     atomic.Int64
	stop, done chan struct{}
}

// Watch starts a Watchdog in a directory that the caller has locked. It returns nil for a limit
// that is not positive.
func Watch(fsys FS, dir string, limit time.Duration) *Watchdog {
	if limit <= 0 {
		return nil
	}
	w := &Watchdog{fs: fsys, name: filepath.Join(dir, probeName), limit: limit}
	w.stop, w.done = make(chan struct{}), make(chan struct{})
	go w.run()
	return w
}

// Waited returns how long the present probe has waited for the disk.
func (w *Watchdog) Waited() time.Duration {
	if w == nil {
		return 0
	}
	return time.Duration(w.waited.Load())
}

// Hangs reports whether the current probe has reached the time limit.
func (w *Watchdog) Hangs() bool { return w != nil && w.Waited() >= w.limit }

// Close ends the Watchdog, once the disk has answered. It must not be called concurrently.
func (w *Watchdog) Close() {
	if w == nil {
		return
	}
	select {
	case w.stop <- struct{}{}:
	case <-w.done:
	}
	<-w.done
}

func (w *Watchdog) run() {
	defer close(w.done)
	for {
		select {
		case <-w.stop:
			if w.file != nil {
				w.file.Close() // nobody reads it
			}
			return
		case <-time.After(w.limit / probesPerLimit):
		}
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			w.probe()
		}()
		w.count(answered)
	}
}

// count measures the wait in timer ticks instead of clock time, so that a paused or CPU-starved
// process does not blame the disk.
func (w *Watchdog) count(answered <-chan struct{}) {
	step := w.limit / (4 * probesPerLimit)
	for {
		select {
		case <-answered:
			w.waited.Store(0)
			return
		case <-time.After(step):
			w.waited.Add(int64(step))
		}
	}
}

func (w *Watchdog) probe() {
	if w.file == nil {
		f, err := w.fs.Create(w.name)
		w.fs.Remove(w.name) // it also removes a file that a crash has left
		if err != nil {
			return
		}
		w.file = f
	}
	if _, err := w.file.WriteAt([]byte{1}, 0); err == nil {
		w.file.Sync() // only hangs matter; other writers see their own errors
	}
}
