package group

import "testing"

func TestLowestFollowsCommitsAndRemovals(t *testing.T) {
	s := newStage(t, Options{})
	p := TopicPartition{Topic: s.topicID("orders")}
	commit := func(group string, offset int64, partitions int32) {
		t.Helper()
		r := &CommitRequest{Group: group, Generation: -1, Retention: -1}
		for i := range partitions {
			r.Bookmarks = append(r.Bookmarks, Bookmark{TopicPartition: TopicPartition{p.Topic, i}, Offset: offset})
		}
		if _, err := s.c.Commit(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, want int64) {
		t.Helper()
		if got, err := s.c.Lowest(p, 100); got != want || err != nil {
			t.Fatalf("%s: the lowest offset is %d, want %d: %v", when, got, want, err)
		}
	}
	expect("without groups", 100)
	commit("a", 5, 1)
	commit("b", 8, 1)
	expect("with two groups", 5)
	commit("a", 20, 1)
	expect("after the lowest group moved on", 8)
	commit("c", 3, 20_000)
	expect("after more commits than a watcher holds", 3)
	s.restart()
	expect("after a restart", 3)
	if _, err := s.c.RemoveBookmarks("", "c", []Removal{{TopicPartition: p}}); err != nil {
		t.Fatal(err)
	}
	expect("after a removal", 8)
}
