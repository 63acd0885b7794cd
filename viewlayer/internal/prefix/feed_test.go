package prefix

import (
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestAFeedRestartsWhenItHasMissedChanges(t *testing.T) {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() // the test is over
	feed := NewFeed(s, "k/")
	expect := func(key string, puts int, want ...string) {
		t.Helper()
		for ops := range slices.Chunk(slices.Repeat([]logstore.Op{logstore.Put(key, nil)}, puts), 500) {
			if _, err := s.Commit(t.Context(), logstore.Txn{Do: ops}); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		feed.Poll(func() { got = append(got, "restart") }, func(e logstore.Event) { got = append(got, e.Key) })
		if !slices.Equal(got, want) {
			t.Fatalf("after %d puts of %s the feed gave %q, want %q", puts, key, got, want)
		}
	}
	expect("k/a", 1, "restart", "k/a")
	expect("k/b", 1, "k/b")
	expect("other", 1)
	expect("k/c", 20_000, "restart", "k/a", "k/b", "k/c")
}
