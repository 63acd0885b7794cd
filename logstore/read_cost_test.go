package logstore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestKeepDeletedReturnsTheStoredBatch(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	sh, batch := newShard(t, s, "q"), gzipBatch(t, 10)
	mustCommit(t, s, AppendBatch(sh, batch), AppendBatch(sh, batch), AppendBatch(sh, batch))
	mustCommit(t, s, TrimBefore(sh, 1), Delete(sh, Range{From: 3, To: 5}, Range{From: 9, To: 22}, Range{From: 29, To: 30}))
	c, err := s.Read(sh, 1, 1<<20, &Buffer{KeepDeleted: true})
	if want := []Range{{From: 0, To: 1}, {From: 3, To: 5}, {From: 9, To: 10}, {From: 20, To: 22}, {From: 29, To: 30}}; err != nil || len(c.Batches) != 2 || !slices.Equal(c.Deleted, want) {
		t.Fatalf("%d batches with the deletions %v, want 2 with %v (%v)", len(c.Batches), c.Deleted, want, err)
	}
	for _, b := range c.Batches {
		if !bytes.Equal(b.Payload(), batch.Payload()) {
			t.Errorf("the batch at %d was compressed again", b.BaseOffset())
		}
	}
	c, err = s.Read(sh, 1, 1<<20, nil)
	if err != nil || c.Deleted != nil || c.Batches[0].Count() != 6 || c.Batches[0].Codec() != record.Gzip {
		t.Errorf("a plain read gives %d records of %v (%v)", c.Batches[0].Count(), c.Batches[0].Codec(), err)
	}
}

func TestBeforeEndsReadsAndMeasurements(t *testing.T) {
	t.Parallel()
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	fill(t, s, sh, 300, 3) // several sealed segments, and the open one
	for from := int64(0); from < 290; from += 7 {
		buf := Buffer{Before: from + 10}
		c, err := s.Read(sh, from, 1<<20, &buf)
		if want := (buf.Before + 2) / 3 * 3; err != nil || c.Next != want || c.Batches[len(c.Batches)-1].LastOffset() != want-1 {
			t.Fatalf("a read from %d ends at %d, want %d (%v)", from, c.Next, want, err)
		}
		size := 0
		for _, b := range c.Batches {
			size += b.Len()
		}
		if got, all := s.Measure(sh, from, size, &buf); got != size || !all {
			t.Fatalf("from %d, %d bytes are measured as %d, %v", from, size, got, all)
		}
		if _, all := s.Measure(sh, from, size-1, &buf); all {
			t.Fatalf("from %d, %d bytes fit into fewer", from, size)
		}
	}
}

// cachedDisk is a disk behind a page cache. A page arrives a while after a read or a hint has asked
// for it, however many pages are on their way.
type cachedDisk struct {
	vfs.FS
	mu           sync.Mutex
	arrives      map[string]time.Time // by file and page
	waits, hints int
}

type cachedDiskFile struct {
	vfs.File
	disk *cachedDisk
	name string
}

func (d *cachedDisk) Open(name string) (vfs.File, error) {
	f, err := d.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return cachedDiskFile{f, d, name}, nil
}

// ask returns how long the pages take to arrive. The disk's lock is held.
func (f cachedDiskFile) ask(off, size int64) (wait time.Duration) {
	for page := off / 4096; page*4096 < off+size && f.disk.arrives != nil; page++ {
		key := fmt.Sprint(f.name, page)
		if f.disk.arrives[key].IsZero() {
			f.disk.arrives[key] = time.Now().Add(time.Millisecond)
		}
		wait = max(wait, time.Until(f.disk.arrives[key]))
	}
	return wait
}

func (f cachedDiskFile) Prefetch(off, size int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.disk.hints++
	f.ask(off, size)
}

func (f cachedDiskFile) ReadAt(p []byte, off int64) (int, error) {
	f.disk.mu.Lock()
	wait := f.ask(off, int64(len(p)))
	if wait > 0 {
		f.disk.waits++
	}
	f.disk.mu.Unlock()
	time.Sleep(wait)
	return f.File.ReadAt(p, off)
}

// count returns the waits and hints of some work, which finds the cache empty if cold is set.
func (d *cachedDisk) count(cold bool, work func()) (waits, hints int) {
	d.mu.Lock()
	if d.waits, d.hints = 0, 0; cold {
		d.arrives = map[string]time.Time{}
	}
	d.mu.Unlock()
	work()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.waits, d.hints
}

func TestAColdReplayOfScatteredRecordsSharesItsWaits(t *testing.T) {
	t.Parallel()
	const records = 200
	for name, segmentBytes := range map[string]int64{"many in a segment": 1 << 20, "few in a segment": minSegmentBytes} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := &cachedDisk{FS: vfs.NewMem()}
				sized := func(o *Options) { o.SegmentBytes = segmentBytes }
				s := openMem(t, disk, sized)
				quiet, busy := newShard(t, s, "quiet"), newShard(t, s, "busy")
				for i := range records {
					mustCommit(t, s, AppendBatch(quiet, batchOf(1, fmt.Sprint(i))), AppendBatch(busy, batchOf(1, strings.Repeat("x", 25<<10))))
				}
				mustClose(t, s)
				s = openMem(t, disk, sized)
				defer mustClose(t, s)
				synctest.Wait() // the start's own reads are over
				replay := func() {
					if got := values(t, s, quiet, 0, 1<<20); len(got) != records {
						t.Fatalf("%d records", len(got))
					}
				}
				if waits, _ := disk.count(true, replay); waits > records/8 {
					t.Errorf("a cold replay of %d records has waited %d times", records, waits)
				}
				if _, hints := disk.count(false, replay); hints > 0 {
					t.Errorf("a replay from the cache has given %d hints", hints)
				}
				if _, hints := disk.count(true, func() { s.Read(quiet, 0, 1, nil) }); hints > 0 {
					t.Errorf("a read of one batch has given %d hints", hints)
				}
			})
		})
	}
}
