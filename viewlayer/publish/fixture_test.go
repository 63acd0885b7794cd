package publish

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// fixture is a catalog on a log in memory.
type fixture struct {
	t      testing.TB
	topics *topic.Catalog
}

func newFixture(t testing.TB) *fixture { return newFixtureOn(t, nil) }

func newFixtureOn(t testing.TB, order logstore.Sequencer) *fixture {
	f, ids := &fixture{t: t}, uint64(0)
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Sequencer: order, Bucket: buckettest.NewMemory()})
	f.must(err)
	t.Cleanup(func() { f.must(store.Close()) })
	f.topics = topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() (id topic.ID) {
		ids++
		binary.BigEndian.PutUint64(id[:], ids)
		return id
	}})
	return f
}

func (f *fixture) must(err error) {
	if err != nil {
		f.t.Helper()
		f.t.Fatal(err)
	}
}

func (f *fixture) create(name string, partitions int, config map[string]string) *topic.Topic {
	t, err := f.topics.Create(f.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: partitions, Config: config})
	f.must(err)
	return t
}
