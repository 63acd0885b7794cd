package group

import (
	"crypto/rand"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// importing is a topic that is being imported, and the offsets of the group g in it.
type importing struct {
	*testing.T
	c     *Coordinator
	topic *topic.Topic
	onNow func() // called whenever the coordinator reads the clock
}

func newImporting(t *testing.T, partitions, pinnedRevision int) *importing {
	im := &importing{T: t, onNow: func() {}}
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), Sync: logstore.SyncOS, PinnedRevision: pinnedRevision})
	im.check(err)
	t.Cleanup(func() { store.Close() })
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: func() topic.ID { return topic.ID{1} }})
	im.c, err = Open(Options{Store: store, Topics: topics, NewID: rand.Text, Now: func() time.Time { im.onNow(); return time.Now() }})
	im.check(err)
	t.Cleanup(im.c.Close)
	created, err := topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "orders", Partitions: partitions, AckPolicy: topic.Retain, Durable: true})
	im.check(err)
	im.check(topics.BeginImport(t.Context(), created, "source"))
	im.topic, err = topics.Current(created)
	im.check(err)
	return im
}

func (im *importing) check(err error) {
	im.Helper()
	if err != nil {
		im.Fatal(err)
	}
}

func (im *importing) everywhere(offset int64) (all []Bookmark) {
	for i := range im.topic.Shards {
		all = append(all, Bookmark{TopicPartition: TopicPartition{im.topic.ID, int32(i)}, Offset: offset})
	}
	return all
}

func (im *importing) commit(offset int64) {
	im.Helper()
	_, err := im.c.Commit(im.Context(), &CommitRequest{Namespace: "/", Group: "g", Generation: -1, Retention: -1, Bookmarks: im.everywhere(offset)})
	im.check(err)
}

// importTo imports an offset in all partitions, and expects that the group is then at want.
func (im *importing) importTo(offset, want int64) {
	im.Helper()
	_, err := im.c.Import(im.Context(), "g", im.topic, im.everywhere(offset))
	im.check(err)
	got, _, err := im.c.Committed("g", im.topic)
	if err != nil || slices.Min(got) != want || slices.Max(got) != want {
		im.Fatalf("the offsets are %d to %d, not %d: %v", slices.Min(got), slices.Max(got), want, err)
	}
}

func (im *importing) versionOfOffset() byte {
	raw, _ := im.c.opts.Store.Get(groupName{"/", "g"}.bookmarkKey(TopicPartition{Topic: im.topic.ID}))
	return raw[0]
}

func TestAFinishedImportKeepsRewindsButNoKeysOfGroups(t *testing.T) {
	t.Parallel()
	im := newImporting(t, 1, 0)
	topics, store := im.c.opts.Topics, im.c.opts.Store
	keys := store.Count("import/")
	im.check(im.c.ExpectImport(t.Context(), "abandoned", im.topic))
	im.importTo(10, 10)
	im.check(topics.EndImport(t.Context(), im.topic))
	im.topic, _ = topics.Current(im.topic)
	im.commit(2)
	im.commit(3)
	im.importTo(10, 3)
	im.commit(10)
	if left := store.Count("import/") - keys; left != 0 || im.versionOfOffset() != valueVersion {
		t.Errorf("%d keys are left, and the offset has version %d", left, im.versionOfOffset())
	}
	im.check(topics.ResumeImport(t.Context(), im.topic))
	im.topic, _ = topics.Current(im.topic)
	im.check(im.c.CheckImported("abandoned", im.topic))
}

func TestAGroupWaitsUntilAllPartitionsAreImported(t *testing.T) {
	t.Parallel()
	im := newImporting(t, importsPerTxn+1, 0)
	im.check(im.c.ExpectImport(t.Context(), "g", im.topic))
	im.onNow = func() {
		if im.c.CheckImported("g", im.topic) == nil {
			t.Fatal("the wait ends between two transactions of the import")
		}
	}
	im.importTo(10, 10)
	im.onNow = func() {}
	im.check(im.c.CheckImported("g", im.topic))
}

func TestAPinnedRevisionKeepsTheFormatOfImportedOffsets(t *testing.T) {
	t.Parallel()
	im := newImporting(t, 1, revision.ImportedOffsets-1)
	for _, offset := range []int64{10, 2} {
		if im.commit(offset); im.versionOfOffset() != valueVersion {
			t.Errorf("offset %d has version %d", offset, im.versionOfOffset())
		}
	}
}
