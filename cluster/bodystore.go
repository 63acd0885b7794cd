package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// bodiesFolder is in OrderDir.
	bodiesFolder = "bodies"
	// bodyFileBytes is the size at which a new body file is started.
	bodyFileBytes = 16 << 20
	// bodyQueueBytes limits the bytes waiting to be written. Bodies beyond the limit are dropped.
	bodyQueueBytes = 32 << 20
	// bodyCacheBytes bounds the written bodies that stay in memory until their references arrive.
	bodyCacheBytes = 4 * bodyWindowBytes
	// bodyQueueLength bounds the bodies that wait for their write, and those that wait for a sync.
	bodyQueueLength = 1024
	// spareFor is how long an empty file is kept for reuse, which is cheaper than a new one.
	spareFor = 10 * time.Second
)

type bodyStoreOptions struct {
	fs        vfs.FS
	dir       string
	identity  string // identity of the replicated log
	limit     int64  // maximum total size of the bodies
	freeMin   int64  // disk space that new files must leave free
	fileBytes int64  // bodyFileBytes, except in tests
	warnf     func(format string, args ...any)
	// fileLife, if positive, is how long a file accepts new bodies. It also disables file reuse, so
	// that freed bodies are erased from the disk.
	fileLife time.Duration
}

// bodyStore keeps bodies on the disk until the replicated log is trimmed past their references.
type bodyStore struct {
	bodyStoreOptions

	// writing guards the file lists, and is held during a write. Acquire it before mu.
	writing sync.Mutex
	files   []*bodyFile // files that hold bodies
	active  *bodyFile   // the file being written, or nil
	spares  []*bodyFile // empty files, most recently freed last
	buffer  []byte
	failing atomic.Bool // the last write or sync failed, and that was logged

	until atomic.Uint64 // the highest decidedAt among the bodies that the last call of free kept

	mu     sync.Mutex
	log    stager // nil: nothing is staged
	bodies map[roster.BodyID]*storedBody
	queued int   // bytes in queue
	cached int   // bytes of written bodies that are still cached in memory
	bytes  int64 // total size of all bodies

	queue, unsynced chan *storedBody
	stop, done      chan struct{}
}

// storedBody is a body in the store. Its bytes stay in memory at least until they are written.
type storedBody struct {
	roster.Body
	length  int
	file    *bodyFile
	at      int64
	written chan struct{} // closed when the write succeeds or fails
	synced  func()        // may be nil
	durable bool
	// decidedAt is a stream sequence after which no reference to the body can appear, or 0 if one
	// still can.
	decidedAt uint64
}

// openBodyStore loads the bodies in a folder. It changes nothing before the first keep or free.
func openBodyStore(o bodyStoreOptions) (*bodyStore, error) {
	s := &bodyStore{
		bodyStoreOptions: o, bodies: map[roster.BodyID]*storedBody{},
		queue: make(chan *storedBody, bodyQueueLength), unsynced: make(chan *storedBody, bodyQueueLength),
		stop: make(chan struct{}), done: make(chan struct{}),
	}
	go s.writeAll()
	go s.syncAll()
	if err := s.load(); err != nil {
		s.close()
		return nil, fmt.Errorf("reading the large batches in %s: %w", o.dir, err)
	}
	return s, nil
}

func (s *bodyStore) load() error {
	names, err := s.fs.List(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		f := &bodyFile{path: filepath.Join(s.dir, name)}
		if !strings.HasSuffix(name, bodySuffix) && !f.isLink() {
			continue
		}
		if f.File, err = s.fs.OpenWrite(f.path); err != nil {
			return err
		}
		s.files = append(s.files, f)
		err := f.scan(s.identity, func(b roster.Body, at int64) {
			if s.bodies[b.ID] == nil {
				e := s.add(b)
				s.place(e, f, at)
				e.durable = true // a body that is not durable was never acknowledged
			}
		})
		if err != nil { // other nodes have these bodies too
			s.warnf("cannot read the large batches in %s: %v", f.path, err)
		}
	}
	return s.fs.SyncDir(s.dir) // a killed process may have left a file whose name is not durable
}

func (s *bodyStore) add(b roster.Body) *storedBody {
	e := &storedBody{Body: b, length: len(b.Bytes)}
	s.bodies[b.ID] = e
	s.bytes += int64(e.length)
	return e
}

func (s *bodyStore) place(e *storedBody, f *bodyFile, at int64) {
	e.file, e.at = f, at
	if f.segment != 0 {
		e.Staged = logstore.Place{Segment: f.segment, Pos: uint32(at) + uint32(e.length-len(e.Content))}
	}
	f.live++
	if s.cached += e.length; s.cached > bodyCacheBytes || e.synced == nil {
		s.uncache(e)
	}
}

// uncache frees the in-memory copy of a body that has been written.
func (s *bodyStore) uncache(e *storedBody) {
	if e.file != nil && e.Bytes != nil {
		s.cached -= e.length
		e.Bytes, e.Content = nil, nil
	}
}

func (s *bodyStore) remove(e *storedBody) {
	if s.bodies[e.ID] != e {
		return
	}
	delete(s.bodies, e.ID)
	s.uncache(e)
	s.bytes -= int64(e.length)
	if e.file != nil {
		e.file.live--
	}
}

// keep stores a body and calls synced, if that is not nil, once it is durable. It does neither if
// the store has the body already, has no room, or fails to write. If synced is nil, the body is
// applied from memory, so it is not staged in the log.
func (s *bodyStore) keep(b roster.Body, synced func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := len(b.Bytes)
	if s.bodies[b.ID] != nil || s.queued+size > bodyQueueBytes || len(s.queue) == cap(s.queue) || s.bytes+int64(size) > s.limit {
		return
	}
	e := s.add(b)
	e.synced, e.written = synced, make(chan struct{})
	s.queued += size
	s.queue <- e
}

// awaitWrite waits until a body's pending write finishes or ctx ends.
func (s *bodyStore) awaitWrite(ctx context.Context, id roster.BodyID) {
	s.mu.Lock()
	e := s.bodies[id]
	s.mu.Unlock()
	if e != nil && e.written != nil {
		select {
		case <-e.written:
		case <-ctx.Done():
		}
	}
}

// get returns a body, durable or not, and takes it out of the cache. A corrupt body is removed and
// reported as an error.
func (s *bodyStore) get(id roster.BodyID) (b roster.Body, ok bool, err error) {
	s.mu.Lock()
	e := s.bodies[id]
	if e == nil {
		s.mu.Unlock()
		return b, false, nil
	}
	b, f, at := e.Body, e.file, e.at
	s.uncache(e)
	s.mu.Unlock()
	if b.Bytes != nil {
		return b, true, nil
	}
	if b, err = f.read(at, e.length); err == nil && b.ID == id {
		b.Staged = e.Staged
		return b, true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bodies[id] != e { // it was freed during the read
		return roster.Body{}, false, nil
	}
	s.remove(e)
	if err == nil {
		err = errors.New("the file has a different batch at that position")
	}
	return roster.Body{}, false, fmt.Errorf("reading the large batch %v in %s: %w", id, f.path, err)
}

func (s *bodyStore) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

func (s *bodyStore) isLowOnSpace() bool {
	free, err := s.fs.Free(s.dir)
	return err == nil && free < s.freeMin+s.fileBytes
}

func (s *bodyStore) discard(f *bodyFile) error { return errors.Join(f.Close(), s.fs.Remove(f.path)) }

// decide marks the bodies that can no longer be referenced by a new entry. reached must return a
// stream sequence that covers all the state that isDecided has seen.
func (s *bodyStore) decide(isDecided func(*roster.Body) bool, reached func() uint64) {
	s.mu.Lock()
	var open []*storedBody
	for _, e := range s.bodies {
		if e.decidedAt == 0 && e.durable {
			open = append(open, e)
		}
	}
	s.mu.Unlock()
	open = slices.DeleteFunc(open, func(e *storedBody) bool { return !isDecided(&e.Body) })
	sequence := reached()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range open {
		e.decidedAt = sequence
		s.uncache(e)
	}
}

// free removes the bodies whose references have been trimmed from the stream. first is the stream's
// first sequence.
func (s *bodyStore) free(first uint64, now time.Time) {
	var unused []*bodyFile
	s.writing.Lock()
	s.mu.Lock()
	var until uint64
	for _, e := range s.bodies {
		if e.decidedAt != 0 && e.decidedAt < first {
			s.remove(e)
		} else {
			until = max(until, e.decidedAt)
		}
	}
	s.until.Store(until)
	s.files = slices.DeleteFunc(s.files, func(f *bodyFile) bool {
		if f.live > 0 {
			return false
		}
		if f == s.active {
			s.active = nil
		}
		if f.isLink() || f.failed.Load() || s.fileLife > 0 {
			unused = append(unused, f)
		} else {
			f.freed, s.spares = now, append(s.spares, f)
		}
		return true
	})
	s.mu.Unlock()
	n := 0
	for short := len(s.spares) > 0 && s.isLowOnSpace(); n < len(s.spares) && (short || now.Sub(s.spares[n].freed) >= spareFor); {
		n++
	}
	unused = append(unused, s.spares[:n]...)
	s.spares = slices.Delete(s.spares, 0, n)
	s.writing.Unlock()
	for _, f := range unused {
		if err := s.discard(f); err != nil {
			s.warnf("cannot delete an unused file of large batches: %v", err)
		}
	}
}

// close stops the store. It drops unwritten bodies, which is safe because they were not
// acknowledged.
func (s *bodyStore) close() {
	close(s.stop)
	<-s.done
	for _, f := range slices.Concat(s.files, s.spares) {
		f.Close() // the error does not matter, because all needed data was synced
	}
}
