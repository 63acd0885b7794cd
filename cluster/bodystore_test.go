package cluster

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func testBody(incarnation, number uint64, content []byte) roster.Body {
	return roster.FinishBody(append(roster.BeginChunk(nil, roster.KindData, "n1", 1, incarnation), content...), number)
}

func testBodyStore(t *testing.T, disk vfs.FS, identity string) *bodyStore {
	t.Helper()
	s, err := openBodyStore(bodyStoreOptions{fs: disk, dir: bodiesFolder, identity: identity, limit: 1 << 30, fileBytes: 64 << 10, warnf: t.Logf})
	must(t, err)
	t.Cleanup(s.close)
	return s
}

// keepNow reports whether the store has answered for a body. It runs under synctest.
func keepNow(s *bodyStore, b roster.Body) (synced bool) {
	s.keep(b, func() { synced = true })
	synctest.Wait()
	return synced
}

func holds(s *bodyStore, b roster.Body) bool {
	got, ok, _ := s.get(b.ID)
	return ok && bytes.Equal(got.Content, b.Content)
}

func freeAll(s *bodyStore) {
	s.decide(func(*roster.Body) bool { return true }, func() uint64 { return 1 })
	s.free(2, time.Now())
}

// The second life of the store reuses a file whose name a killed process has not made durable.
func TestABodyIsDurableWhenItIsReportedAsKept(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk, b := vfs.NewMem(), testBody(1, 1, []byte("content"))
			if killed {
				must(t, disk.MkdirAll(bodiesFolder))
				_, err := disk.Create(bodiesFolder + "/left" + bodySuffix)
				must(t, err)
			}
			s := testBodyStore(t, disk, "order")
			freeAll(s)
			after := make(chan *vfs.Mem)
			s.keep(b, func() { after <- disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}) })
			if !holds(testBodyStore(t, <-after, "order"), b) {
				t.Errorf("the body is lost (after a kill: %v)", killed)
			}
		})
	}
}

// fileStager stages one body in a file that is as durable as a new segment: by its name alone.
type fileStager struct{ disk *vfs.Mem }

func (f fileStager) Stage(pieces ...[]byte) (logstore.Place, error) {
	file, err := f.disk.Create("segment")
	if err == nil {
		_, err = file.WriteAt(bytes.Join(pieces, nil), recordAlign)
	}
	return logstore.Place{Segment: 1, Pos: recordAlign}, errors.Join(err, f.disk.SyncDir("."))
}

func (f fileStager) LinkSegment(_ uint64, name string) error { return f.disk.Link("segment", name) }

func TestAStagedBodyIsDurableWhenItIsReportedAsKept(t *testing.T) {
	t.Parallel()
	disk, b := vfs.NewMem(), testBody(1, 1, []byte("content"))
	s := testBodyStore(t, disk, "order")
	s.stageIn(fileStager{disk})
	after := make(chan *vfs.Mem)
	s.keep(b, func() { after <- disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}) })
	if s = testBodyStore(t, <-after, "order"); !holds(s, b) || !s.files[0].isLink() {
		t.Error("the body is lost, or was not staged")
	}
}

func TestABodyIsNotReportedAfterAFailedSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		s := testBodyStore(t, vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && fails.Load() {
				return errors.New("the disk fails")
			}
			return nil
		}), "order")
		for number, fail := range []bool{false, true, false} {
			fails.Store(fail)
			if b := testBody(1, uint64(number), []byte("content")); keepNow(s, b) == fail || holds(s, b) == fail {
				t.Errorf("body %d is reported wrongly", number)
			}
		}
		if len(s.files) != 2 {
			t.Errorf("%d files are used: the one that failed must not be written again", len(s.files))
		}
	})
}

func TestBodiesOfTwoProcessesAreToldApart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := testBodyStore(t, vfs.NewMem(), "order")
		earlier, later := testBody(1, 7, []byte("earlier")), testBody(2, 7, []byte("later"))
		if keepNow(s, earlier); holds(s, later) || !keepNow(s, later) || !holds(s, earlier) || !holds(s, later) {
			t.Error("one body was taken for the other")
		}
	})
}

func TestNoFlippedBitOfABodyIsReturned(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk, ill, sound := vfs.NewMem(), testBody(1, 1, []byte("content")), testBody(1, 2, []byte("behind it"))
		s := testBodyStore(t, disk, "order")
		keepNow(s, ill)
		keepNow(s, sound)
		record := appendRecord(nil, "order", ill.Bytes)[:recordHeader+len(ill.Bytes)]
		for bit := range 8 * len(record) {
			damaged := bytes.Clone(record)
			damaged[bit/8] ^= 1 << (bit % 8)
			_, err := s.files[0].WriteAt(record, 0)
			must(t, err)
			running := testBodyStore(t, disk, "order")
			_, err = s.files[0].WriteAt(damaged, 0)
			must(t, err)
			if _, ok, err := running.get(ill.ID); bit >= 8*recordHeader && (ok || err == nil) {
				t.Fatalf("bit %d: a running store returns the body, or no error", bit)
			}
			if started := testBodyStore(t, disk, "order"); !holds(started, sound) || len(started.bodies) > 1 {
				t.Fatalf("bit %d: a start finds %d bodies", bit, len(started.bodies))
			}
		}
	})
}

// A client may send the bytes of a record, and a file that is written again may lay them bare.
func TestOnlyRecordsOfThisOrderAreFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk, forged := vfs.NewMem(), testBody(9, 9, []byte("forged"))
		s := testBodyStore(t, disk, "order")
		padding := make([]byte, recordAlign-recordHeader-roster.ChunkHeader-len("n1"))
		keepNow(s, testBody(1, 1, appendRecord(padding, "guessed", forged.Bytes)))
		freeAll(s)
		keepNow(s, testBody(1, 2, []byte("short")))
		if again := testBodyStore(t, disk, "order"); len(again.files) != 1 || len(again.bodies) != 1 {
			t.Errorf("a start finds %d bodies in %d files", len(again.bodies), len(again.files))
		}
		if !holds(testBodyStore(t, disk, "guessed"), forged) {
			t.Error("the test has not laid the record bare")
		}
	})
}
