package logstore

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestEveryCrashKeepsRemoteRecords is TestEveryCrashLeavesAWholePrefix with uploads to a faulty
// bucket, cleaning below the floors, and a sweep. The model knows nothing of where records are.
func TestEveryCrashKeepsRemoteRecords(t *testing.T) {
	t.Parallel()
	for _, of := range seed.Draw(5) {
		t.Run(fmt.Sprint(of), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, of)
			h.gen.big = true
			h.bucket = buckettest.NewFaulty(buckettest.NewMemory())
			h.run()
		})
	}
}

// tierStep does one thing with the bucket, and reports whether the store still works.
func (h *history) tierStep() bool {
	if h.s.Sync(h.t.Context()) != nil {
		return false
	}
	switch n := h.r.IntN(10); {
	case n < 2:
		for range 2 { // Files are deleted only when neither of the two checkpoints needs them.
			if h.s.Checkpoint() != nil {
				return false
			}
		}
		return awaitCleaning(h.t, h.s)
	case n < 3:
		return h.sweep()
	}
	faulty, fault := h.bucket.(*buckettest.Faulty), buckettest.None
	if h.r.IntN(4) == 0 {
		fault = []buckettest.Fault{buckettest.Fail, buckettest.FailAfter, buckettest.Garble, buckettest.Lose}[h.r.IntN(4)]
	}
	faulty.Set(fault, buckettest.Put)
	defer faulty.Set(buckettest.None)
	sh := h.gen.shard(h.m)
	_, ok, err := h.s.Offload(h.t.Context(), sh, Offload{Before: h.gen.offset(h.m, sh) + 20, MinBytes: 1, MaxBytes: 1 + h.r.Int64N(200<<10)})
	if ok && fault != buckettest.None {
		h.t.Errorf("an upload with fault %v has entered the manifest", fault)
	}
	expected := errors.As(err, new(*UnknownShardError)) || fault != buckettest.None && errors.As(err, new(*BucketError))
	if err != nil && !expected && h.s.Failure() == nil {
		h.t.Errorf("offloading shard %d: %v", sh, err)
	}
	return h.followManifest()
}

// sweep forgets the dead objects, and deletes them once that is on the disk.
func (h *history) sweep() bool {
	dead := slices.DeleteFunc(h.s.AllObjects(), func(o RemoteObject) bool { return !o.Dead })
	err := h.s.ForgetObjects(h.t.Context(), dead, Txn{})
	if !h.followManifest() || h.s.Sync(h.t.Context()) != nil {
		return false
	}
	for _, o := range dead {
		err = errors.Join(err, h.bucket.Delete(h.t.Context(), o.Name))
	}
	if err != nil {
		h.t.Errorf("sweeping: %v", err)
	}
	return true
}

// followManifest gives the model the transaction that the store has made by itself, if there is
// one.
func (h *history) followManifest() bool {
	if h.s.LastSeq() > uint64(len(h.past)) {
		var t Txn
		for _, key := range slices.Sorted(maps.Keys(h.m.keys)) {
			if strings.HasPrefix(key, ManifestPrefix) {
				t.Do = append(t.Do, Remove(key))
			}
		}
		h.s.Scan(ManifestPrefix, func(key string, value []byte) bool {
			t.Do = append(t.Do, Put(key, value))
			return true
		})
		h.m.commit(t)
		h.past = append(h.past, t)
	}
	return h.s.Failure() == nil
}
