package topic

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// stubStand is a node of a cluster with one direct topic. Its packs have names of the usual length.
type stubStand struct {
	*logtest.Order
	t        *testing.T
	c        *Catalog
	topic    *Topic
	proposed atomic.Int64           // bytes
	overtake atomic.Pointer[func()] // runs before the next proposal
}

func (s *stubStand) Propose(ctx context.Context, p []byte) error {
	if f := s.overtake.Swap(nil); f != nil {
		(*f)()
	}
	s.proposed.Add(int64(len(p)))
	return s.Order.Propose(ctx, p)
}

func (s *stubStand) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Error(err)
	}
}

func newStubStand(t *testing.T) *stubStand {
	s := &stubStand{Order: logtest.New(), t: t}
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), Bucket: buckettest.NewMemory(), Sequencer: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	folder := strings.Repeat("c", 22) + "/packs/1000/"
	_, err = store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put("tier/folder/"+folder, []byte("open"))}})
	s.must(err)
	store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
		return folder + "1-", logstore.KeyIs("tier/folder/"+folder, []byte("open")), nil
	}})
	s.c = openCatalog(store, time.Now)
	spec := Spec{Namespace: "/", Name: "clicks", Partitions: 1, AckPolicy: Retain, Config: map[string]string{ConfigRemoteWrite: writeDirect}}
	if s.topic, err = s.c.Create(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	return s
}

// write stores a value, and returns the bytes that this takes of the replicated log.
func (s *stubStand) write(bytes int, asStub bool) int64 {
	b := record.NewBuilder()
	b.Append(1, nil, make([]byte, bytes), nil)
	batch, err := b.Build()
	s.must(err)
	txn := logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(s.topic.Shards[0], batch)}}
	if asStub {
		if txn.Packed = s.c.store.Pack(s.t.Context(), txn.Do, s.topic.Unchanged()); txn.Packed == nil {
			s.t.Error("nothing was uploaded")
		}
	}
	before := s.proposed.Load()
	_, err = s.c.store.Commit(s.t.Context(), txn)
	s.must(err)
	return s.proposed.Load() - before
}

func TestTheSmallestBatchOfAPackPaysForItsRemoteRef(t *testing.T) {
	t.Parallel()
	s := newStubStand(t)
	value := direct.BatchMin - record.HeaderSize
	stub, plain, less := s.write(value, true), s.write(value, false), s.write(value-100, false)
	if t.Logf("a stub takes %d bytes, its batch %d, and one with 100 fewer %d", stub, plain, less); stub >= plain || stub <= less {
		t.Error("the limit is not where a stub stops paying")
	}
}

func TestNoRemoteRefLandsBetweenTheCheckAndTheCommitOfCompaction(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		asStub  bool
		times   int
		refusal string
	}{
		"a stub":            {true, 1, "has records in the bucket"},
		"a local record":    {false, 1, ""},
		"a stream of those": {false, 100, "remote.write=local first"},
	} {
		s := newStubStand(t)
		var overtake func()
		overtake = func() {
			s.write(5000, c.asStub)
			if c.times--; c.times > 0 {
				s.overtake.Store(&overtake)
			}
		}
		s.overtake.Store(&overtake)
		err := s.c.Alter(t.Context(), s.topic, []Change{{Set, ConfigRemoteWrite, "local"}, {Set, ConfigCleanupPolicy, "compact"}})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("after %s: %v", name, err)
		}
	}
}

func TestNoObjectLandsBetweenTheCheckAndTheCommitOfCompaction(t *testing.T) {
	t.Parallel()
	s := newStubStand(t)
	s.must(s.c.Alter(t.Context(), s.topic, []Change{{Set, ConfigRemoteWrite, "local"}, {Set, ConfigRemoteStorage, "true"}}))
	tiered, err := s.c.Current(s.topic)
	s.must(err)
	s.write(5000, false)
	s.overtake.Store(new(func() {
		how := logstore.Offload{Before: 1, MinBytes: 1, If: []logstore.Condition{tiered.Unchanged()}}
		if _, moved, err := s.c.store.Offload(t.Context(), tiered.Shards[0], how); !moved {
			t.Errorf("nothing has moved: %v", err)
		}
	}))
	err = s.c.Alter(t.Context(), tiered, []Change{{Set, ConfigRemoteStorage, "false"}, {Set, ConfigCleanupPolicy, "compact"}})
	if err == nil || !strings.Contains(err.Error(), "has records in the bucket") {
		t.Errorf("the change ends with %v", err)
	}
}

func TestAValidationAndItsChangeAgreeOnManyDirectPartitions(t *testing.T) {
	t.Parallel()
	s := newStubStand(t)
	changes := []Change{{Set, ConfigRemoteWrite, "local"}, {Set, ConfigCleanupPolicy, "compact"}}
	for name, partitions := range map[string]int{"fits": logstore.MaxConditions - 1, "exceeds": logstore.MaxConditions} {
		wide, err := s.c.Create(t.Context(), Spec{Namespace: "/", Name: name, Partitions: partitions, AckPolicy: Retain, Config: s.topic.OwnConfig()})
		if err != nil {
			t.Fatal(err)
		}
		_, validated := s.c.Validate(wide, changes)
		if altered := s.c.Alter(t.Context(), wide, changes); (validated == nil) != (name == "fits") || (altered == nil) != (name == "fits") {
			t.Errorf("%d partitions are validated with %v, and altered with %v", partitions, validated, altered)
		}
	}
}
