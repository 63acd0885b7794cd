package publish

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

var directConfig = map[string]string{topic.ConfigRemoteWrite: "direct"}

const packedSize = 5000

func startPacking(s *logstore.Store) {
	s.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
		return "packs/1/", logstore.KeyAbsent("fence"), nil
	}})
}

// expectPacked checks the number of uploads, and where the local records of each topic begin.
func (f *fixture) expectPacked(packs int64, localFrom map[*topic.Topic]int64) {
	f.t.Helper()
	s := f.topics.Store()
	if n := s.PackStats().Packs; n != packs {
		f.t.Errorf("%d packs were uploaded, want %d", n, packs)
	}
	for t, want := range localFrom {
		if got := s.LocalFrom(t.Shards[0]); got != want {
			f.t.Errorf("%s is local from offset %d, want %d", t.Name, got, want)
		}
	}
}

func TestASharedBatchGoesDirectOnlyIfAllItsTopicsDo(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	s, a, b, local := f.topics.Store(), f.create("a", 1, directConfig), f.create("b", 1, directConfig), f.create("local", 1, nil)
	startPacking(s)
	g, m := WriteBatch{Log: s, Direct: true}, &message.Published{Body: make([]byte, packedSize)}
	f.must(g.Add([]*topic.Topic{a, b, local}, m, 1))
	f.must(g.Store(t.Context(), s, Plan{}))
	f.expectPacked(0, map[*topic.Topic]int64{a: 0, b: 0, local: 0})

	g.Reset()
	f.must(g.Add([]*topic.Topic{a, b}, m, 1))
	if g.Store(t.Context(), s, Plan{Commit: func(logstore.Txn) error { return new(logstore.DiskFullError) }}) == nil {
		t.Fatal("the first attempt has succeeded")
	}
	f.must(g.Store(t.Context(), s, Plan{}))
	f.expectPacked(1, map[*topic.Topic]int64{a: 2, b: 2})
}

// conflicting is a Sequence whose first attempts have a conflict.
type conflicting struct{ left int }

func (c *conflicting) Begin(_ context.Context, txn *logstore.Txn) (bool, error) {
	if c.left--; c.left >= 0 {
		txn.If = append(txn.If, logstore.KeyIs("absent", []byte{1}))
	}
	return false, nil
}

func TestAllAttemptsOfAnAppendShareOneUpload(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	remote, local := f.create("remote", 1, directConfig), f.create("local", 1, nil)
	startPacking(f.topics.Store())
	var batches []*Produced
	for _, to := range []*topic.Topic{local, remote} {
		b := record.NewBuilder()
		b.Append(1, nil, make([]byte, packedSize), nil)
		batch, err := b.Build()
		f.must(err)
		batches = append(batches, &Produced{Topic: to, Shard: to.Shards[0], Batch: batch, Sequence: &conflicting{3}})
	}
	(&Appender{Store: f.topics.Store(), Now: time.Now}).Append(t.Context(), batches)
	f.must(errors.Join(batches[0].Err, batches[1].Err))
	f.expectPacked(1, map[*topic.Topic]int64{remote: 1, local: 0})
}

func TestCompactionThatBeginsDuringAnUploadMeetsNoRemoteRef(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*fixture, *topic.Topic) error{
		"gathered": func(f *fixture, to *topic.Topic) error {
			g := WriteBatch{Log: f.topics.Store(), Direct: true}
			f.must(g.Add([]*topic.Topic{to}, &message.Published{Body: make([]byte, packedSize)}, 1))
			return g.Store(t.Context(), f.topics.Store(), Plan{})
		},
		"produced": func(f *fixture, to *topic.Topic) error {
			b := record.NewBuilder()
			b.Append(1, []byte("key"), make([]byte, packedSize), nil)
			batch, err := b.Build()
			f.must(err)
			p := &Produced{Topic: to, Shard: to.Shards[0], Batch: batch}
			(&Appender{Store: f.topics.Store(), Now: time.Now}).Append(t.Context(), []*Produced{p})
			return p.Err
		},
	} {
		f := newFixture(t)
		to, err := f.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Config: directConfig})
		f.must(err)
		f.topics.Store().StartPacking(logstore.Packing{Permit: func(ctx context.Context) (string, logstore.Condition, error) {
			return "packs/1/", logstore.KeyAbsent("fence"), f.topics.Alter(ctx, to, []topic.Change{
				{Name: topic.ConfigRemoteWrite, Value: "local"}, {Name: topic.ConfigCleanupPolicy, Value: "compact"},
			})
		}})
		f.must(errors.Join(write(f, to), f.topics.Store().PackStats().Failure))
		f.expectPacked(1, map[*topic.Topic]int64{to: 0})
	}
}
