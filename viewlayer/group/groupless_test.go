package group

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestGrouplessConsumersAreRememberedWithinBounds(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	queue := *s.createTopic("orders", 1)
	queue.AckPolicy = topic.Delete
	for i := range 3 * grouplessOfATopic {
		s.c.NoteGroupless(&queue, fmt.Sprint(i, strings.Repeat("é", grouplessNameMax)), 0)
	}
	if names := s.c.Groupless(&queue); len(names) != grouplessOfATopic || len(names[0]) > grouplessNameMax {
		t.Errorf("the consumers are %q", names)
	}
	s.pass(grouplessLife - time.Second)
	s.c.NoteGroupless(&queue, "job", 0)
	s.pass(time.Second)
	if names := s.c.Groupless(&queue); !slices.Equal(names, []string{"job"}) {
		t.Errorf("after the others have stopped, the consumers are %q", names)
	}
}

func TestOnlyANewCommitUnderUntilReadCoversAGrouplessConsumer(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	queue := *s.createTopic("orders", 1)
	expect := func(when string, policy topic.AckPolicy, want ...string) {
		t.Helper()
		queue.AckPolicy = policy
		if got := s.c.Groupless(&queue); !slices.Equal(got, want) {
			t.Errorf("%s, under %v: the consumers are %q, want %q", when, policy, got, want)
		}
	}
	commit := func() {
		r := &CommitRequest{Namespace: "/", Group: "job", Generation: -1, Retention: -1}
		r.Bookmarks = []Bookmark{{TopicPartition: TopicPartition{queue.ID, 0}}}
		if _, err := s.c.Commit(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	commit()
	s.pass(time.Minute)
	s.c.NoteGroupless(&queue, "job", time.Second)
	expect("after an old commit", topic.UntilRead, "job")
	expect("after an old commit", topic.Retain)
	commit()
	s.pass(time.Minute)
	s.c.NoteGroupless(&queue, "job", time.Second) // from a new connection
	expect("after a new commit", topic.UntilRead)
	expect("after a new commit", topic.Delete, "job")
}
