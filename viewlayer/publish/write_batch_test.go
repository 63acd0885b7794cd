package publish

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAnMQTTMessageIsNotDroppedWithItsTopic(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	home, m := f.create("home", 1, nil), &message.MQTT{Topic: []byte("home/a")}
	var g WriteBatch
	f.must(g.AddMQTT(home, ShardOfMQTT(home, m), m, 1))
	f.must(f.topics.Delete(t.Context(), home))
	if err := g.Commit(t.Context(), f.topics.Store(), logstore.Txn{}); !errors.As(err, new(*logstore.UnknownShardError)) {
		t.Errorf("Commit returned %v", err)
	}
}

// stored returns the key and first header of each record of a topic's first partition.
func (f *fixture) stored(t *topic.Topic) (records []string) {
	chunk, err := f.topics.Store().Read(t.Shards[0], 0, 64<<20, nil)
	f.must(err)
	for _, b := range chunk.Batches {
		for it := b.Iter(nil); it.Next(); {
			records = append(records, fmt.Sprintf("%.9s %s", it.Record().Key, it.Record().AppendHeaders(nil)[0].Value))
		}
	}
	return records
}

func TestHeadersAreText(t *testing.T) {
	t.Parallel()
	f := newFixtureOn(t, logtest.New())
	q, g := f.create("q", 1, nil), WriteBatch{Log: f.topics.Store()}
	f.must(g.Add([]*topic.Topic{q}, &message.Published{}, 1))
	f.must(g.AddMQTT(q, q.Shards[0], &message.MQTT{Topic: []byte("q")}, 1))
	f.must(g.AddMoved(q.Shards[0], record.Record{}, 1, message.Moved{}))
	f.must(g.Commit(t.Context(), f.topics.Store(), logstore.Txn{}))
	want := []string{" JA", "q IAA", " AgAAAA"}
	if got := f.stored(q); !slices.Equal(got, want) {
		t.Errorf("stored %q, want %q", got, want)
	}
}

func keyedBy(source string) map[string]string {
	return map[string]string{topic.ConfigRecordKey: source}
}

func TestTopicsWithTheSameKeySourceShareARecord(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	to := []*topic.Topic{
		f.create("a", 1, keyedBy("json:k")), f.create("b", 1, nil), f.create("c", 1, keyedBy("none")),
		f.create("d", 1, keyedBy("json:k")), f.create("e", 1, keyedBy("routing-key")),
	}
	m := &message.Published{Exchange: []byte("x"), RoutingKey: []byte("r"), Body: fmt.Appendf(nil, `{"k":7}%9999s`, "")}
	g := WriteBatch{Log: f.topics.Store()}
	f.must(g.Add(to, m, 1))
	if g.Len() != 1 || g.Bytes()/len(m.Body) != 3 {
		t.Errorf("%d messages of %d bytes, want one with three bodies", g.Len(), g.Bytes())
	}
	f.must(g.Commit(t.Context(), f.topics.Store(), logstore.Txn{}))
	for i, want := range []string{"7 NQ", "r JQF4", " NQ", "7 NQ", "r JQF4"} {
		if got := f.stored(to[i]); !slices.Equal(got, []string{want}) {
			t.Errorf("%s has %q, want %q", to[i].Name, got, want)
		}
	}
}

func TestAMessageWhoseKeyHasNoRoomReachesNoTopic(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	to := []*topic.Topic{f.create("a", 1, nil), f.create("b", 1, keyedBy("json:k"))}
	g := WriteBatch{Log: f.topics.Store()}
	f.must(g.Add(to, &message.Published{}, 1))
	g.bytes = WriteBatchMax - 250<<10
	err := g.Add(to, &message.Published{Body: fmt.Appendf(nil, `{"k":"%100000s"}`, "")}, 1)
	if !errors.As(err, new(*FullError)) || g.Len() != 1 || g.Bytes() != WriteBatchMax-250<<10 {
		t.Fatalf("%d messages of %d bytes: %v", g.Len(), g.Bytes(), err)
	}
	f.must(g.Commit(t.Context(), f.topics.Store(), logstore.Txn{}))
	if a, b := f.stored(to[0]), f.stored(to[1]); len(a) != 1 || len(b) != 1 {
		t.Errorf("the topics have %q and %q", a, b)
	}
}

// A queue loses its limit while it is moved to a group. Leaving the earlier message out must not
// take the later one along.
func TestASharedMessageThatMayBeRefusedIsAloneInItsBatch(t *testing.T) {
	t.Parallel()
	to, m := looseTopics(2), &message.Published{Body: make([]byte, shareBytes)}
	limited := *to[0]
	limited.Overflow = topic.RejectPublish
	g := WriteBatch{Log: idleStore(t)}
	err := errors.Join(g.Add([]*topic.Topic{&limited, to[1]}, m, 1), g.Add(to, m, 1))
	if n := g.limits.candidates[0].batch.records.Len(); err != nil || n != 1 {
		t.Errorf("the batch has %d messages: %v", n, err)
	}
}
