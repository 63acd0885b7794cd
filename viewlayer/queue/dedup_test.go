package queue

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publishIDs publishes each word as body and id, all in one new millisecond.
func (s *stand) publishIDs(queue, words string) {
	s.t.Helper()
	s.publishIDsThrough(s.v, queue, words)
}

func (s *stand) publishIDsThrough(gate publish.Gate, queue, words string) {
	s.t.Helper()
	s.check(s.gatherIDs(gate, queue, words).Commit(s.t.Context(), s.store, logstore.Txn{}))
}

func (s *stand) gatherIDs(gate publish.Gate, queue, words string) *publish.WriteBatch {
	s.t.Helper()
	g, now := &publish.WriteBatch{Gate: gate}, s.clock.Add(1)
	for id := range strings.FieldsSeq(words) {
		properties, err := (&message.Properties{Flags: message.FlagMessageID, MessageID: []byte(id)}).AppendTo(nil)
		s.check(err)
		s.check(g.Add([]*topic.Topic{s.find(queue).t}, &message.Published{Properties: properties, Body: []byte(id)}, now))
	}
	return g
}

// getReadable is get for a message that may just have moved to the tail.
func (s *stand) getReadable(queue string, h *Holder) got {
	s.t.Helper()
	s.check(s.store.AwaitDurable(s.t.Context()))
	return s.get(queue, h)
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

// The search for a waiting message can miss one that moves, so the move must fail the publish.
func TestARequeueToTheTailConflictsWithAPublishOfItsID(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argDedup, true, argCacheTTL, 1, argRequeue, "tail")
	s.publishIDs("q", "a")
	s.clock.Add(1)
	h, queue := s.holder("h"), s.find("q").t
	for range 3 {
		check, key := s.v.CheckIDs(), dedup.Key(queue, []byte("a"))
		duplicate, err := check.IsDuplicate(t.Context(), key)
		if s.check(err); duplicate {
			t.Fatal("the message is located already")
		}
		check.Take(queue, key, queue.DedupWindow)
		s.check(h.Requeue(t.Context(), []Lease{s.getReadable("q", h).lease}, Nacked))
		if _, err := s.store.Commit(t.Context(), logstore.Txn{If: check.If, Do: check.Do}); !errors.Is(err, logstore.ErrConflict) {
			t.Fatalf("got %v, want a conflict", err)
		}
	}
	s.publishIDs("q", "a")
	s.expectAll("q", "a")
}

func TestMessagesThatKeepMovingKeepTheirIDs(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argDedup, true, argCacheTTL, 1, argRequeue, "tail")
	s.publishIDs("q", "a")
	h, sweeper := s.holder("h"), s.v.NewIDSweeper()
	for round := range 300 {
		lease, requeuedAt := s.getReadable("q", h).lease, make(chan error)
		s.check(h.Requeue(t.Context(), []Lease{lease}, Nacked)) // so the message is not located
		lease = s.getReadable("q", h).lease
		go func() { requeuedAt <- h.Requeue(t.Context(), []Lease{lease}, Nacked) }()
		if round%2 == 0 {
			_, err := sweeper.Round(t.Context())
			s.check(err)
		}
		s.publishIDs("q", "a")
		if s.check(<-requeuedAt); s.ready("q") != 1 {
			t.Fatalf("round %d: %d messages", round, s.ready("q"))
		}
	}
}

// movingGate moves the message of the queue "q" to its tail whenever a publish asks for room.
type movingGate struct {
	publish.Gate
	publish.Admission
	s     *stand
	moves int
}

func (g *movingGate) Admit(ctx context.Context, queues []*topic.Topic) (_ publish.Admission, err error) {
	g.Admission, err = g.Gate.Admit(ctx, queues)
	return g, err
}

func (g *movingGate) Takes(ctx context.Context, queue *topic.Topic, bytes int) (bool, error) {
	if g.moves++; g.moves > 20 {
		g.s.t.Fatal("the publish starves")
	}
	h := g.s.holder("h")
	g.s.check(h.Requeue(ctx, []Lease{g.s.getReadable("q", h).lease}, Nacked))
	return g.Admission.Takes(ctx, queue, bytes)
}

// The id "b" is free, so its message asks for room, and "a" moves before each look at its id.
func TestADuplicateOfAMovingMessageIsNeitherRefusedNorStarved(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	s.declare("q", lettersTo("dead", argDedup, true, argCacheTTL, 1, argRequeue, "tail",
		"x-max-length", 1, "x-overflow", "reject-publish-dlx")...)
	s.publishIDs("q", "b")
	s.expectAll("q", "b")
	s.publishIDs("q", "a")
	s.publishIDsThrough(&movingGate{Gate: s.v, s: s}, "q", "b a")
	s.expectAll("q", "a")
	s.expectAll("dead", "b")
}

// The queue has room for "b" alone, and "a" moves before each look at its id.
func TestATransactionIsNotRefusedForADuplicateOfAMovingMessage(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argDedup, true, argCacheTTL, 1, argRequeue, "tail", "x-max-length", 2, "x-overflow", "reject-publish")
	s.publishIDs("q", "b")
	s.expectAll("q", "b")
	s.publishIDs("q", "a")
	commit := func(words string) error {
		return s.holder("tx").Commit(t.Context(), nil, nil, s.gatherIDs(&movingGate{Gate: s.v, s: s}, "q", words))
	}
	if err := commit("b a c"); !errors.As(err, new(*publish.OverflowError)) {
		t.Fatalf("two new messages: %v", err)
	}
	s.check(commit("b a"))
	s.expectAll("q", "a", "b")
}

// The duplicate is not located yet, so it first takes the room that "b" needs.
func TestADuplicateTakesNoRoomInATransaction(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argDedup, true, argCacheTTL, 1, "x-max-length", 2, "x-overflow", "reject-publish")
	s.publishIDs("q", "a")
	s.check(s.holder("tx").Commit(t.Context(), nil, nil, s.gatherIDs(s.v, "q", "a b")))
	s.expectAll("q", "a", "b")
}

func TestManyMessagesWithIDsMoveInSeveralTransactions(t *testing.T) {
	t.Parallel()
	const n = dedup.IDsMax + 1
	s := newStand(t)
	s.declare("q", argDedup, true, argRequeue, "tail")
	for i := range n {
		s.publishIDs("q", strconv.Itoa(i))
	}
	h := s.holder("h")
	for taken := 0; taken < n; {
		taken += len(s.takeSome("q", h, n-taken))
	}
	s.check(h.Close(t.Context(), ChannelClosed))
	s.check(s.store.AwaitDurable(t.Context()))
	if first, next, _ := s.store.Bounds(s.find("q").t.Shards[0]); first != n || next != 2*n || s.ready("q") != n {
		t.Errorf("%d messages at the offsets from %d to %d", s.ready("q"), first, next)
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
