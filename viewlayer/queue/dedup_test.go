package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publishIDs publishes each word as body and id, all in one new millisecond.
func (s *stand) publishIDs(queue, words string) {
	s.t.Helper()
	g, now := publish.Gathering{Gate: s.v}, s.clock.Add(1)
	for id := range strings.FieldsSeq(words) {
		properties, err := (&message.Properties{Flags: message.FlagMessageID, MessageID: []byte(id)}).AppendTo(nil)
		s.check(err)
		s.check(g.Add([]*topic.Topic{s.find(queue).t}, &message.Published{Properties: properties, Body: []byte(id)}, now))
	}
	s.check(g.Commit(s.t.Context(), s.store, logstore.Txn{}))
}

func TestTheOldestIDsBeyondTheCacheSizeAreForgotten(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("small", argDedup, true, argCacheSize, 3)
	s.declare("default", argDedup, true)
	for _, words := range []string{"a", "b c d", "e"} {
		s.publishIDs("small", words)
		s.publishIDs("default", words)
	}
	_, err := s.v.NewIDSweeper().Round(t.Context())
	s.check(err)
	for _, c := range []struct {
		queue, words string
		stored       int64
	}{{"small", "e", 0}, {"small", "b c d", 1}, {"small", "a", 1}, {"default", "a b c d e", 0}} {
		before := s.ready(c.queue)
		if s.publishIDs(c.queue, c.words); s.ready(c.queue)-before != c.stored {
			t.Errorf("%+v: %d were stored", c, s.ready(c.queue)-before)
		}
	}
}

func TestTheCacheSizeIsCheckedOnlyWithDeduplication(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	declare := func(size any) error {
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "q", Arguments: table(argDedup, true, argCacheSize, size)})
		return err
	}
	for _, size := range []any{0, -1, "many"} {
		s.declare("plain", argCacheSize, size)
		if err := declare(size); !errors.As(err, new(*ArgumentError)) || !strings.Contains(err.Error(), argCacheSize) {
			t.Errorf("a size of %v: %v", size, err)
		}
	}
	s.check(declare(1))
	if err := declare(2); !errors.As(err, new(*InequivalentError)) {
		t.Errorf("another size: %v", err)
	}
}

func TestARedriveIsNoDuplicate(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead", argDedup, true)
	s.declare("q", lettersTo("dead", argDedup, true)...)
	s.publishIDs("q", "a")
	for range 2 {
		s.rejectAll("q")
		s.expectRedriven("", never, Redriven{Moved: 1})
	}
	s.publishIDs("q", "a")
	s.expectAll("q", "a")
}
