package logbench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// bareLog is the baseline: a minimal log with group commit. One goroutine appends all pending
// writes with one pwrite, calls fdatasync, and confirms them, while the next group accumulates. The
// next file is preallocated in advance. It has no ordering, checksums, index or readers.
type bareLog struct {
	dir  string
	size int64 // bytes per file

	mu       sync.Mutex
	arrived  sync.Cond // the group is not empty any more, or the log closes
	next     *bareGroup
	closing  bool
	finished chan struct{}

	prepared  chan bareFile // the next preallocated file
	preparing sync.WaitGroup
	err       error // why writing ended; set before finished is closed
}

type bareGroup struct {
	pieces [][]byte
	done   chan struct{} // closed when the bytes are on the disk
	err    error         // set before done is closed
}

type bareFile struct {
	f   *os.File
	err error
}

func newBareLog(dir string, fileSize int64) *bareLog {
	b := &bareLog{dir: dir, size: fileSize, next: &bareGroup{done: make(chan struct{})}, finished: make(chan struct{}), prepared: make(chan bareFile)}
	b.arrived.L = &b.mu
	b.preparing.Go(b.prepare)
	go b.run()
	return b
}

// append returns when the bytes are on the disk.
func (b *bareLog) append(p []byte) error {
	b.mu.Lock()
	g := b.next
	g.pieces = append(g.pieces, p)
	if len(g.pieces) == 1 {
		b.arrived.Signal()
	}
	b.mu.Unlock()
	<-g.done
	return g.err
}

// run writes one group after another.
func (b *bareLog) run() {
	defer close(b.finished)
	var (
		file  bareFile
		pos   int64
		buf   []byte
		spare [][]byte
	)
	defer func() {
		if file.f != nil {
			file.f.Close()
		}
	}()
	for {
		b.mu.Lock()
		for len(b.next.pieces) == 0 && !b.closing {
			b.arrived.Wait()
		}
		g := b.next
		if len(g.pieces) == 0 {
			b.mu.Unlock()
			return
		}
		b.next = &bareGroup{pieces: spare[:0], done: make(chan struct{})}
		b.mu.Unlock()
		buf = buf[:0]
		for _, p := range g.pieces {
			buf = append(buf, p...)
		}
		if g.err = b.err; g.err == nil && (file.f == nil || pos+int64(len(buf)) > b.size) {
			if file.f != nil {
				file.f.Close()
			}
			file, pos = <-b.prepared, 0
			g.err = file.err
		}
		if g.err == nil {
			g.err = put(file.f, buf, pos)
			pos += int64(len(buf))
		}
		b.err = g.err
		spare = g.pieces
		close(g.done)
	}
}

func put(f *os.File, p []byte, pos int64) error {
	if _, err := f.WriteAt(p, pos); err != nil {
		return err
	}
	return syncData(f)
}

// prepare keeps one preallocated file ready.
func (b *bareLog) prepare() {
	for n := 0; ; n++ {
		file := b.newFile(filepath.Join(b.dir, fmt.Sprintf("bare-%06d", n)))
		select {
		case b.prepared <- file:
			if file.err != nil {
				return
			}
		case <-b.finished:
			if file.f != nil {
				file.f.Close()
			}
			return
		}
	}
}

func (b *bareLog) newFile(name string) bareFile {
	made, err := vfs.OS.Create(name)
	if err != nil {
		return bareFile{err: err}
	}
	if err := errors.Join(made.Preallocate(b.size), made.Sync(), made.Close()); err != nil {
		return bareFile{err: err}
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	return bareFile{f: f, err: err}
}

// close waits for pending appends, and stops the log.
func (b *bareLog) close() error {
	b.mu.Lock()
	b.closing = true
	b.arrived.Signal()
	b.mu.Unlock()
	<-b.finished
	b.preparing.Wait() // a file that is made later would keep the directory from being removed
	return b.err
}
