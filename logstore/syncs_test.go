package logstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// syncsRarely leaves only the syncs that the log needs for itself.
func syncsRarely(o *Options) { o.Sync, o.manualCheckpoints, o.CleanRate = SyncOS, true, -1 }

// killedLog returns what a killed process leaves: an open segment with a confirmed record.
func killedLog(t *testing.T) (*vfs.Mem, Shard) {
	disk := vfs.NewMem()
	s := openMem(t, disk, onlyOwnCheckpoints)
	defer s.Close() // its disk has crashed
	sh := newShard(t, s, "q")
	mustCommit(t, s, AppendBatch(sh, batchOf(1, "confirmed")))
	succeed(t, disk.SyncDir("d"))
	return disk.Crash(vfs.CrashPlan{Kind: vfs.KeepAll}), sh
}

// An end mark vouches for the size of its segment until the index does. This life recovers one
// segment, and makes and seals another.
func TestNoPowerLossLooksLikeASegmentThatWasCutShort(t *testing.T) {
	t.Parallel()
	disk, sh := killedLog(t)
	var mu sync.Mutex
	moments := map[string]*vfs.Mem{}
	s := openMem(t, vfs.NewFault(disk, func(op vfs.Op) error {
		if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
			mu.Lock()
			defer mu.Unlock()
			moments[fmt.Sprintf("%v (sync %d)", op, len(moments)+1)] = disk.Snapshot()
		}
		return nil
	}), syncsRarely)
	mustCommit(t, s, Put("later", nil))
	mustClose(t, s)
	const outcomes = 24
	for before, moment := range moments {
		for n := range uint64(outcomes) {
			after := moment.Crash(vfs.CrashPlan{Kind: vfs.Reorder, Rand: rand.New(rand.NewPCG(n, 0))})
			s, err := Open(Options{Dir: "d", FS: after, SegmentBytes: minSegmentBytes})
			if err != nil {
				t.Fatalf("outcome %d of a power loss before %s: %v", n, before, err)
			}
			expectValues(t, s, sh, "0=confirmed")
			mustClose(t, s)
		}
	}
}

// The trailer of a sealed segment is looked for at the end of the file.
func TestASealedSegmentHasItsSizeDurably(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	s := openMem(t, disk, syncsRarely)
	defer s.Close() // its disk has crashed
	newShard(t, s, "q")
	sealAndWait(t, s)
	g, err := inspectSegment(disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}), "d", segmentName(1, 0))
	succeed(t, err)
	succeed(t, g.indexErr)
}

func TestACheckpointIsNeverAheadOfTheLog(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	s := openMem(t, disk, syncsRarely)
	defer s.Close() // its disk has crashed
	sh := newShard(t, s, "q")
	mustCommit(t, s, AppendBatch(sh, batchOf(1, "a")))
	succeed(t, s.Checkpoint())
	after := openMem(t, disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}))
	defer mustClose(t, after)
	expectValues(t, after, sh, "0=a")
}

// A killed process has left changes of names that are not durable, and these steps rely on them.
func TestADirectoryIsDurableWhenItIsTakenIntoUse(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*testing.T, *vfs.Mem){
		"by a start": func(t *testing.T, disk *vfs.Mem) {
			s := openMem(t, disk, onlyOwnCheckpoints)
			t.Cleanup(func() { s.Close() })
		},
		// An announcement that came back would move the new files over those that were set aside.
		"by a restore that finishes a move": func(t *testing.T, disk *vfs.Mem) {
			succeed(t, errors.Join(disk.Put("d/kept"+movingSuffix, nil), disk.Put("d/"+restoringName, nil)))
			_, err := Restore(disk, "d")
			succeed(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := vfs.NewMem()
			s := openMem(t, disk, onlyOwnCheckpoints) // with only one, nothing is cleaned
			newShard(t, s, "q")
			mustClose(t, s)
			checkpoint := "d/" + withSuffix(t, disk, checkpointSuffix)[0]
			succeed(t, errors.Join(disk.Rename(checkpoint, checkpoint+tmpSuffix), disk.SyncDir("d"), disk.Rename(checkpoint+tmpSuffix, checkpoint)))
			use(t, disk)
			namesAfter := func(crash vfs.CrashKind) []string {
				names, err := disk.Crash(vfs.CrashPlan{Kind: crash}).List("d")
				succeed(t, err)
				return slices.DeleteFunc(names, HoldsNoData)
			}
			if seen, kept := namesAfter(vfs.KeepAll), namesAfter(vfs.DropUnsynced); !slices.Equal(seen, kept) {
				t.Errorf("a power loss makes %q of %q", kept, seen)
			}
		})
	}
}

// meddlingOrder lets a test act before the next proposal, and answers for the other stores.
type meddlingOrder struct {
	*sharedOrder
	before func()
	fetch  func() (seq uint64)
}

func (o *meddlingOrder) Propose(ctx context.Context, p []byte) error {
	if before := o.before; before != nil {
		o.before = nil
		before()
	}
	return o.sharedOrder.Propose(ctx, p)
}

func (o *meddlingOrder) FetchBatch(context.Context, Shard, int64, uint64) ([]byte, uint64, error) {
	return nil, o.fetch(), nil
}

// Healing copies a segment without a damaged record that is deleted. A power loss must not undo
// that deletion, because the record would be live and in no file.
func TestARecordLeavesItsFileOnlyOnceItsDeletionIsDurable(t *testing.T) {
	t.Parallel()
	for name, isEarly := range map[string]bool{"deleted before the copy": true, "deleted when another store is asked": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk, order := vfs.NewMem(), &meddlingOrder{sharedOrder: newSharedOrder()}
			s := openMem(t, disk, syncsRarely, func(o *Options) { o.Sequencer = order })
			defer s.Close() // its disk has crashed
			sh, others := newShard(t, s, "q"), slices.Repeat([]string{"so many that cleaning sees no gain"}, 100)
			mustCommit(t, s, AppendBatch(sh, batchOf(1, "damaged")), AppendBatch(sh, batchOf(1, others...)))
			sealAndWait(t, s)
			succeed(t, errors.Join(s.Checkpoint(), s.Checkpoint()))
			order.fetch = func() uint64 {
				done, err := s.Commit(t.Context(), Txn{Do: []Op{Delete(sh, Range{From: 0, To: 1})}})
				if err != nil {
					t.Error(err)
				}
				return done.Seq
			}
			if isEarly {
				order.fetch()
			}
			flipText(t, disk, "damaged")
			s.noteDamage(&CorruptError{File: segmentName(1, 0), What: "a flipped bit"})
			await(t, func() bool { return s.Stats().HealedFiles > 0 })
			after := openMem(t, disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}))
			defer mustClose(t, after)
			if first := mustFirst(t, after, sh); first != 1 || s.Stats().RewrittenSegments != 1 {
				t.Errorf("the shard begins at %d, after %d copies", first, s.Stats().RewrittenSegments)
			}
		})
	}
}

func TestAMomentHasTheRecordsThatWaitForTheirSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := openMem(t, vfs.NewMem())
		defer mustClose(t, s)
		sh, seen := newShard(t, s, "q"), 0
		_, err := s.Commit(t.Context(), Txn{Do: []Op{AppendBatch(sh, batchOf(1, "a"))}, Wait: Lazy})
		succeed(t, err)
		if err := s.Moment().Each(t.Context(), sh, func(record.Record) error { seen++; return nil }); err != nil || seen != 1 {
			t.Errorf("the moment has %d records: %v", seen, err)
		}
	})
}

func TestObjectsAreForgottenOnlyIfTheManifestHasNotChanged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		objects   int64 // of four records each; the first one is dead
		meanwhile func(t *testing.T, s *Store, dead RemoteObject)
	}{
		"another call forgets it, with its own operations": {2, func(t *testing.T, s *Store, dead RemoteObject) {
			succeed(t, s.ForgetObjects(t.Context(), []RemoteObject{dead}, Txn{}))
		}},
		"a new object needs the floor": {1, func(t *testing.T, s *Store, dead RemoteObject) { mustOffload(t, s, dead.Shard, 8) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			order := &meddlingOrder{sharedOrder: newSharedOrder()}
			s := openMem(t, vfs.NewMem(), func(o *Options) { o.Sequencer, o.Bucket = order, buckettest.NewMemory() })
			defer mustClose(t, s)
			sh := newShard(t, s, "q")
			for n := range int64(2) {
				mustCommit(t, s, AppendBatch(sh, batchOf(1, "a", "b", "c", "d")))
				if n < c.objects {
					mustOffload(t, s, sh, 4*n+4)
				}
			}
			mustCommit(t, s, TrimBefore(sh, 4))
			dead := s.AllObjects()[0]
			order.before = func() { c.meanwhile(t, s, dead) }
			if err := s.ForgetObjects(t.Context(), []RemoteObject{dead}, Txn{}); !errors.Is(err, ErrConflict) || s.Floor(sh) != 8 {
				t.Errorf("the call ends with %v, and the floor is %d", err, s.Floor(sh))
			}
		})
	}
}
