package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	// bodiesFolder is in OrderDir.
	bodiesFolder = "bodies"
	// bodyFileBytes is the size from which on the next file is written.
	bodyFileBytes = 16 << 20
	// bodyQueueBytes bounds the bodies that wait for the disk. Further ones are not kept here.
	bodyQueueBytes = 32 << 20
	// bodyBatchBytes bounds one write, unless a single body is larger.
	bodyBatchBytes = 4 << 20
	// spareFor is how long an unused file stays. Writing it again is cheaper than growing a new one.
	spareFor = 10 * time.Second
)

// bodyStoreOptions say where and how much a bodyStore stores.
type bodyStoreOptions struct {
	fs        vfs.FS
	dir       string
	identity  string // of the order
	limit     int64  // of the bodies' bytes
	freeMin   int64  // no file is added that would leave less of the disk
	fileBytes int64  // bodyFileBytes, except in tests
	warnf     func(format string, args ...any)
}

// bodyStore keeps bodies on the disk until the order is trimmed past their names. One goroutine
// writes and syncs all that has gathered.
type bodyStore struct {
	bodyStoreOptions

	// writing is held while files change hands, and during a write. It is taken before mu.
	writing sync.Mutex
	files   []*bodyFile // that hold bodies
	active  *bodyFile   // the one of files that is being written, or nil
	spares  []*bodyFile // the most recently freed last
	buffer  []byte
	failing bool // the last write failed, and that was logged

	mu     sync.Mutex
	bodies map[bodyID]*storedBody
	queue  []*storedBody
	queued int   // bytes in queue
	bytes  int64 // of all bodies

	kick, stop, done chan struct{}
}

// storedBody is a body in the store. It has its bytes in memory until it has a file.
type storedBody struct {
	body
	length int
	file   *bodyFile
	at     int64
	synced func() // may be nil
	// decidedAt is a sequence of the stream after which the body's name cannot come; 0: it still can.
	decidedAt uint64
}

// openBodyStore finds the bodies in a folder. It changes nothing before the first keep or free.
func openBodyStore(o bodyStoreOptions) (*bodyStore, error) {
	s := &bodyStore{
		bodyStoreOptions: o, bodies: map[bodyID]*storedBody{},
		kick: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	go s.run()
	if err := s.load(); err != nil {
		s.close()
		return nil, fmt.Errorf("reading the bodies in %s: %w", o.dir, err)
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
		if !strings.HasSuffix(name, bodySuffix) {
			continue
		}
		f := &bodyFile{path: filepath.Join(s.dir, name)}
		if f.File, err = s.fs.OpenWrite(f.path); err != nil {
			return err
		}
		s.files = append(s.files, f)
		err := f.scan(s.identity, func(b body, at int64) {
			if s.bodies[b.id] == nil {
				s.add(b).place(f, at)
			}
		})
		if err != nil { // other nodes have these bodies too
			s.warnf("the bodies in %s cannot be read: %v", f.path, err)
		}
	}
	return s.fs.SyncDir(s.dir) // a killed process may have left a file whose name is not durable
}

func (s *bodyStore) add(b body) *storedBody {
	e := &storedBody{body: b, length: len(b.bytes)}
	s.bodies[b.id] = e
	s.bytes += int64(e.length)
	return e
}

func (e *storedBody) place(f *bodyFile, at int64) {
	e.file, e.at, e.bytes, e.content = f, at, nil, nil
	f.live++
}

func (s *bodyStore) remove(e *storedBody) {
	delete(s.bodies, e.id)
	s.bytes -= int64(e.length)
	if e.file != nil {
		e.file.live--
	}
}

// keep stores a body and calls synced, if that is not nil, once it is durable. It does neither if the
// store has the body already, has no room, or fails to write.
func (s *bodyStore) keep(b body, synced func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size := len(b.bytes)
	if s.bodies[b.id] != nil || s.queued+size > bodyQueueBytes || s.bytes+int64(size) > s.limit {
		return
	}
	e := s.add(b)
	e.synced = synced
	s.queue, s.queued = append(s.queue, e), s.queued+size
	wake(s.kick)
}

// get returns a body, durable or not. It forgets a damaged one, and returns an error for it.
func (s *bodyStore) get(id bodyID) (b body, ok bool, err error) {
	s.mu.Lock()
	e := s.bodies[id]
	if e == nil {
		s.mu.Unlock()
		return b, false, nil
	}
	b, f, at := e.body, e.file, e.at
	s.mu.Unlock()
	if f == nil {
		return b, true, nil
	}
	if b, err = f.read(at, e.length); err == nil && b.id == id {
		return b, true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bodies[id] != e { // it was freed during the read
		return body{}, false, nil
	}
	s.remove(e)
	if err == nil {
		err = errors.New("another body is in its place")
	}
	return body{}, false, fmt.Errorf("the body %v in %s: %w", id, f.path, err)
}

// size returns the bytes of all bodies.
func (s *bodyStore) size() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

func (s *bodyStore) run() {
	defer close(s.done)
	for {
		select {
		case <-s.stop:
			return
		case <-s.kick:
			s.flush()
		}
	}
}

// flush writes the front of the queue.
func (s *bodyStore) flush() {
	s.mu.Lock()
	n, size := 0, 0
	for n < len(s.queue) && (n == 0 || size+s.queue[n].length <= bodyBatchBytes) {
		size += s.queue[n].length
		n++
	}
	batch := slices.Clone(s.queue[:n])
	if s.queue = slices.Delete(s.queue, 0, n); len(s.queue) > 0 {
		wake(s.kick)
	}
	s.mu.Unlock()
	if n == 0 {
		return
	}
	s.writing.Lock()
	at, err := s.write(batch)
	s.mu.Lock()
	s.queued -= size
	for _, e := range batch {
		if err != nil {
			s.remove(e)
			continue
		}
		e.place(s.active, at+recordHeader)
		at += int64(recordSize(e.length))
	}
	s.mu.Unlock()
	s.writing.Unlock()
	for _, e := range batch {
		if err == nil && e.synced != nil {
			e.synced()
		}
	}
}

// write appends bodies to the active file, syncs it, and returns where they begin.
func (s *bodyStore) write(batch []*storedBody) (at int64, err error) {
	defer func() {
		if err != nil {
			s.active = nil // after a failed sync a second one proves nothing
			if !s.failing {
				s.warnf("this node keeps no bodies for now, and fetches what it needs: %v", err)
			}
		}
		s.failing = err != nil
	}()
	if s.active == nil || s.active.end >= s.fileBytes {
		if s.active, err = s.nextFile(); err != nil {
			return 0, err
		}
		s.files = append(s.files, s.active)
	}
	s.buffer = s.buffer[:0]
	for _, e := range batch {
		s.buffer = appendRecord(s.buffer, s.identity, e.bytes)
	}
	f := s.active
	if _, err := f.WriteAt(s.buffer, f.end); err != nil {
		return 0, err
	}
	at, f.end = f.end, f.end+int64(len(s.buffer))
	return at, f.Sync()
}

// nextFile returns a spare file or a new one.
func (s *bodyStore) nextFile() (f *bodyFile, err error) {
	if n := len(s.spares); n > 0 {
		f, s.spares = s.spares[n-1], s.spares[:n-1]
		f.end = 0
		return f, nil
	}
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return nil, err
	}
	if s.isShortOfRoom() {
		return nil, vfs.ErrNoSpace
	}
	f = &bodyFile{path: filepath.Join(s.dir, randomText(10)+bodySuffix)}
	if f.File, err = s.fs.Create(f.path); err != nil {
		return nil, err
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return nil, errors.Join(err, s.discard(f))
	}
	return f, nil
}

func (s *bodyStore) isShortOfRoom() bool {
	free, err := s.fs.Free(s.dir)
	return err == nil && free < s.freeMin+s.fileBytes
}

func (s *bodyStore) discard(f *bodyFile) error { return errors.Join(f.Close(), s.fs.Remove(f.path)) }

// decide marks the bodies whose names cannot come any more. reached returns a sequence of the stream
// that is at least that of everything on which the earlier calls of isDecided have relied.
func (s *bodyStore) decide(isDecided func(*body) bool, reached func() uint64) {
	s.mu.Lock()
	var open []*storedBody
	for _, e := range s.bodies {
		if e.decidedAt == 0 && e.file != nil {
			open = append(open, e)
		}
	}
	s.mu.Unlock()
	open = slices.DeleteFunc(open, func(e *storedBody) bool { return !isDecided(&e.body) })
	sequence := reached()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range open {
		e.decidedAt = sequence
	}
}

// free removes the bodies that were decided before first, the stream's first sequence. No node can
// read their names any more.
func (s *bodyStore) free(first uint64, now time.Time) {
	s.writing.Lock()
	s.mu.Lock()
	for _, e := range s.bodies {
		if e.decidedAt != 0 && e.decidedAt < first {
			s.remove(e)
		}
	}
	s.files = slices.DeleteFunc(s.files, func(f *bodyFile) bool {
		if f.live > 0 {
			return false
		}
		if f == s.active {
			s.active = nil
		}
		f.freed, s.spares = now, append(s.spares, f)
		return true
	})
	s.mu.Unlock()
	n := 0
	for short := len(s.spares) > 0 && s.isShortOfRoom(); n < len(s.spares) && (short || now.Sub(s.spares[n].freed) >= spareFor); {
		n++
	}
	unused := slices.Clone(s.spares[:n])
	s.spares = slices.Delete(s.spares, 0, n)
	s.writing.Unlock()
	for _, f := range unused {
		if err := s.discard(f); err != nil {
			s.warnf("removing an unused file of bodies: %v", err)
		}
	}
}

// close drops the bodies that wait for the disk, which nobody was told of.
func (s *bodyStore) close() {
	close(s.stop)
	<-s.done
	for _, f := range slices.Concat(s.files, s.spares) {
		f.Close() //nolint:errcheck // what counts was synced
	}
}
