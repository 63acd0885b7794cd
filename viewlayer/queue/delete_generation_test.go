package queue

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// redeclare deletes the queue q, whose reader has read nothing, and declares it with other
// arguments.
func (s *stand) redeclare(args ...any) {
	s.t.Helper()
	before := s.topicNamed("q")
	_, err := s.v.Delete(s.t.Context(), "/", "q", "", false, false)
	s.check(err)
	if _, err := s.v.Find("/", "q", ""); !isUnknown(err) {
		s.t.Fatalf("the deleted queue is found: %v", err)
	}
	s.declare("q", args...)
	if s.topicNamed("q").ID != before.ID {
		s.t.Fatal("the topic was replaced")
	}
}

func newReadStand(t *testing.T) *stand {
	t.Parallel()
	s := newStand(t, func(o *Options) { o.AckPolicy = topic.UntilRead })
	s.readerAt(0)
	return s
}

func TestARedeclaredQueueHasNoneOfTheOldMessagesAndItsReaderHasAll(t *testing.T) {
	s := newReadStand(t)
	retrier := s.declareRetrying("failed")
	s.publish("q", "acked", "held", "requeued", "delayed", "waiting")
	h, ctx := s.holder("h"), t.Context()
	gs := s.takeSome("q", h, 4)
	s.check(h.Settle(ctx, []Lease{gs[0].lease}))
	s.check(h.Requeue(ctx, []Lease{gs[2].lease}, Nacked))
	s.check(h.Requeue(ctx, []Lease{gs[3].lease}, Rejected))

	s.redeclare("x-max-length", 9)
	s.check(h.Requeue(ctx, []Lease{gs[1].lease}, Nacked))
	s.retryAfter(retrier, 60_000)
	s.publish("q", "new")
	s.expectDrained("q", "new")
	s.sweepSettled(keepForEver)
	if stored := s.offsets("q"); !slices.Equal(stored, []int64{0, 1, 2, 3, 4, 5}) {
		t.Errorf("the reader is left with the offsets %v", stored)
	}
}

func TestAMessageThatWasRoutedBeforeADeletionStaysOutOfTheNextQueue(t *testing.T) {
	s := newReadStand(t)
	s.declare("q")
	old := s.topicNamed("q")
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	if _, err := s.store.Commit(t.Context(), logstore.Txn{If: []logstore.Condition{old.QueueExists()}}); !errors.Is(err, logstore.ErrConflict) {
		t.Errorf("a sender that needs the queue gets %v", err)
	}
	s.publish("q", "late")
	s.produce("q", 0, "from Kafka")
	s.declare("q")
	s.expectDrained("q", "from Kafka")
}

func TestADeletionCancelsConsumersAlthoughTheTopicStays(t *testing.T) {
	s := newReadStand(t)
	s.declare("q")
	old := s.find("q")
	_, to := s.subscribe(1)
	s.redeclare()
	to.await(t, "the cancellation", func() bool { return len(to.cancelled) == 1 })
	if _, err := old.Consume(t.Context(), Subscription{Holder: s.holder("late"), Sink: newSink(1)}); !isDeleted(err) {
		t.Errorf("a consumer of the deleted queue gets %v", err)
	}
}

func TestARedeclaredQueueForgetsTheIDsOfTheOldOne(t *testing.T) {
	s := newReadStand(t)
	s.declare("q", "x-message-deduplication", true)
	s.publishIDs("q", "a")
	s.redeclare("x-message-deduplication", true)
	s.publishIDs("q", "a")
	if n := s.ready("q"); n != 1 {
		t.Errorf("the new queue has %d messages, want 1", n)
	}
}

func TestARedeclaredStreamBeginsAfterTheOldRecords(t *testing.T) {
	s := newReadStand(t)
	s.declare("q", "x-queue-type", "stream")
	s.publish("q", "old")
	s.redeclare("x-queue-type", "stream")
	s.publish("q", "new")
	_, to := s.subscribe(10, "x-stream-offset", "first")
	to.receives(t, "new")
	if n := s.ready("q"); n != 1 {
		t.Errorf("the new stream has %d messages, want 1", n)
	}
}

func TestRedeclarationsReusePartitionsAndKeepAPlainQueueInOrder(t *testing.T) {
	s := newReadStand(t)
	s.declare("q", "x-max-priority", 2)
	for range 3 {
		for priority := range 3 {
			s.check(s.publishWithPriority(s.topicNamed("q"), priority, "old"))
		}
		s.redeclare()
		s.redeclare("x-max-priority", 2)
	}
	if n := len(s.topicNamed("q").Shards); n != 3 {
		t.Errorf("three priorities have %d partitions", n)
	}
	s.redeclare()
	s.publish("q", "a", "b", "c", "d")
	s.expectInOrder("q", "a", "b", "c", "d")
}

func TestADeletedQueueGoesWithItsLastRecord(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-ack-policy", "until-read")
	s.publish("q", "a")
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	s.sweepSettled(topic.Defaults{})
	if deleted := s.topicNamed("q"); s.v.hasRecords(deleted) || !deleted.IsDeletedQueue() {
		t.Error("a record without a reader stays, or the topic is a queue")
	}
	s.clock.Add(time.Minute.Milliseconds())
	s.sweepSettled(topic.Defaults{})
	if _, err := s.topics.Find("/", "q"); !isUnknown(err) || s.store.Count(cursorPrefix) > 0 {
		t.Errorf("the topic (%v) or its cursor stays", err)
	}
}

func TestADeadLetterThatIsTooLargeForAllItsQueuesIsKept(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	targets := []string{"a", "b", "c", "d", "e"}
	for _, name := range targets {
		s.declare(name, "x-record-key-from", "header:"+name) // each needs a copy of its own
	}
	s.fanOut("dead", targets...)
	s.declare("q", "x-dead-letter-exchange", "dead")
	s.publish("q", string(make([]byte, 16<<20)))
	s.rejectAll("q")
	if n := s.stored(topic.UndeliveredName); n != 1 {
		t.Errorf("%d messages are kept, want 1", n)
	}
}
