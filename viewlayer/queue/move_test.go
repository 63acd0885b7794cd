package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// movingStand is a node whose queue "q" moves to the group "g" and back.
type movingStand struct {
	*stand
	groups *group.Coordinator
}

func withGroups(s *stand) movingStand {
	groups, err := group.Open(group.Options{Store: s.store, Now: s.now, NewID: rand.Text})
	s.check(err)
	s.t.Cleanup(groups.Close)
	s.v.AttachGroups(groups)
	return movingStand{s, groups}
}

func (s movingStand) tryMove(timeout time.Duration) (Moved, error) {
	return s.find("q").MoveToGroup(s.t.Context(), Move{Group: "g", Timeout: timeout})
}

// moveAt moves the queue, and expects the group to begin at these offsets.
func (s movingStand) moveAt(want ...int64) {
	s.t.Helper()
	_, err := s.tryMove(2 * time.Minute)
	s.check(err)
	s.expectOffsets(want...)
}

func (s movingStand) expectOffsets(want ...int64) {
	s.t.Helper()
	got, _, err := s.groups.Committed("g", s.v.latest(s.find("q").Topic()))
	if err != nil || !slices.Equal(got, want) {
		s.t.Fatalf("the group is at %v (%v), want %v", got, err, want)
	}
}

func (s movingStand) moveBack() {
	s.t.Helper()
	_, err := s.find("q").MoveFromGroup(s.t.Context(), Move{Group: "g", Force: true})
	s.check(err)
}

func (s movingStand) commitOffset(offset int64) {
	s.t.Helper()
	b := group.Bookmark{TopicPartition: group.TopicPartition{Topic: s.find("q").Topic().ID}, Offset: offset}
	_, err := s.groups.Commit(s.t.Context(), &group.CommitRequest{
		Namespace: "/", Group: "g", Generation: -1, Retention: -1, Bookmarks: []group.Bookmark{b},
	})
	s.check(err)
}

func (s movingStand) expectRefusal(err error, words string) {
	s.t.Helper()
	if _, refused := errors.AsType[*MoveError](err); !refused || !strings.Contains(err.Error(), words) {
		s.t.Fatalf("got %v, want a refusal that says %q", err, words)
	}
}

func (s *stand) settleNext(queue string) {
	s.t.Helper()
	h := s.holder("prompt")
	s.check(h.Settle(s.t.Context(), []Lease{s.get(queue, h).lease}))
}

func TestEachSideContinuesWhereTheOtherStopped(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"delete", "until-read", "retain"} {
		s := withGroups(newStand(t))
		s.declare("q", "x-ack-policy", policy)
		s.publish("q", "0", "1", "2", "3", "4")
		s.settleNext("q")
		done, err := s.find("q").MoveToGroup(t.Context(), Move{Group: "g", DryRun: true})
		if want := []MovedPartition{{1, -1, 4}}; err != nil || !slices.Equal(done.Partitions, want) {
			t.Fatalf("the dry run says %+v, %v", done, err)
		}
		s.expectOffsets(-1)
		s.settleNext("q")
		s.moveAt(2)
		s.expectDrained("q")
		s.commitOffset(3)
		if done, err := s.tryMove(time.Minute); err != nil || !done.Already || s.ready("q") != 2 {
			t.Fatalf("a second move says %+v, %v; %d are ready", done, err, s.ready("q"))
		}
		s.topics, s.v = s.open("n1")
		s.v.AttachGroups(s.groups)
		s.declare("q", "x-ack-policy", policy)
		s.expectDrained("q")
		s.moveBack()
		if got := s.find("q").Topic().AckPolicy.String(); got != policy || s.ready("q") != 2 {
			t.Errorf("back with policy %s and %d ready, want %s and 2", got, s.ready("q"), policy)
		}
		s.expectDrained("q", "3", "4")
	}
}

func TestTheRulesOfAMovedQueueRest(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", argMessageTTL, 10_000, argExpires, 10_000, "x-max-length", 2)
	s.moveAt(0)
	s.publish("q", "a", "b", "c")
	e := s.v.NewExpirer()
	for range 3 {
		_, err := e.Round(t.Context())
		s.check(err)
		s.clock.Add(10_000)
	}
	if n := s.ready("q"); n != 3 {
		t.Fatalf("%d are ready", n)
	}
	_, err := s.v.Purge(t.Context(), "/", "q", "")
	for _, err := range []error{err, s.find("q").Pause(t.Context()), s.find("q").Drop(t.Context(), Position{Offset: 1})} {
		s.expectRefusal(err, `moved to group "g"`)
	}
	s.check(s.topics.Alter(t.Context(), s.find("q").Topic(), []topic.Change{{Name: topic.ConfigAckPolicy, Value: "until-read"}}))
	s.publish("q", "d", "e", "f")
	s.moveBack()
	if policy := s.find("q").Topic().AckPolicy; policy != topic.UntilRead {
		t.Errorf("the policy is %v", policy)
	}
	s.clock.Add(arrivalGrace)
	s.expectDrained("q", "e", "f")
}

func TestAMoveThatTimesOutNamesTheHoldersAndChangesNothing(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", argRetryMin, 1000, "x-delayed-retry-type", "failed")
	s.publish("q", "held", "delayed", "requeued", "new")
	h := s.holder("slow worker")
	held, delayed, requeuedAt := s.get("q", h), s.get("q", h), s.get("q", h)
	s.check(h.Requeue(t.Context(), []Lease{delayed.lease}, Rejected))
	s.check(h.Requeue(t.Context(), []Lease{requeuedAt.lease}, Nacked))
	_, err := s.tryMove(time.Millisecond)
	s.expectRefusal(err, `1 held by "slow worker" on node "n1", 1 requeued and waiting for a consumer, 1 waiting for a delayed retry`)
	s.expectOffsets(-1)
	s.expectDrained("q", "new", "requeued")

	s.check(h.Settle(t.Context(), []Lease{held.lease}))
	_, err = s.tryMove(time.Millisecond)
	s.expectRefusal(err, "1ms: 1 waiting for a delayed retry")
	s.clock.Add(2000)
	_, err = s.v.NewRetrier().Round(t.Context())
	s.check(err)
	s.moveAt(1)
}

func TestRequeuedMessagesWithoutAConsumerGoToTheGroup(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", "x-ack-policy", "retain")
	s.publish("q", "0", "1", "2", "3", "4")
	h := s.holder("stopped worker")
	s.get("q", h)
	s.settleNext("q")
	s.get("q", h)
	s.get("q", h)
	s.check(h.Close(t.Context(), ChannelClosed))
	_, err := s.tryMove(time.Millisecond) // the group would get message 1 again
	s.expectRefusal(err, "3 requeued and waiting for a consumer; "+interleavedText)
	if done, err := s.find("q").MoveToGroup(t.Context(), Move{Group: "g", DryRun: true}); !slices.Contains(done.Warnings, interleavedText) {
		t.Errorf("the dry run says %+v, %v", done, err)
	}
	s.settleNext("q")
	s.moveAt(2)
	if n := s.ready("q"); n != 3 || len(s.indexRecords()) > 0 {
		t.Errorf("%d are ready, and the index has %v", n, s.indexRecords())
	}
	s.expectDrained("q")
	s.moveBack()
	s.expectDrained("q", "2", "3", "4")
}

func TestRequeuedMessagesThatNoConsumerTakesGoToTheGroup(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "0", "1", "2")
	s.settleNext("q")
	h, creditless := s.holder("worker"), newSink(0)
	creditless.closed = true
	s.consume("q", h, creditless, false)
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Nacked))
	_, err := s.tryMove(time.Millisecond)
	s.expectRefusal(err, "1 requeued")

	moved := make(chan error, 1)
	go func() {
		_, err := s.tryMove(2 * time.Minute)
		moved <- err
	}()
	seed.Await(t, "the move has ended", func() bool {
		s.clock.Add(moveIdle.Milliseconds())
		return len(moved) > 0
	})
	s.check(<-moved)
	s.expectOffsets(1)
	s.moveBack()
	s.expectDrained("q", "1", "2")
}

func TestMovingBackFollowsTheGroupAnywhere(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := withGroups(c.nodes["n1"]), c.nodes["n2"]
	a.declare("q", "x-ack-policy", "retain")
	a.publish("q", "0", "1", "2")
	to := newSink(0)
	b.consume("q", b.holder("b"), to, true)
	to.await(t, "all messages", func() bool { return len(to.got) == 3 })
	a.moveAt(3)
	a.commitOffset(1)
	a.moveBack()
	to.await(t, "two messages again", func() bool { return len(to.got) == 5 })
	a.moveAt(3)
	a.commitOffset(1000)
	a.moveBack()
	a.publish("q", "3")
	to.await(t, "the next message", func() bool { return len(to.got) == 6 && to.got[5].body == "3" })
}

func TestThePositionOutlivesTheGroup(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "0", "1")
	s.moveAt(0)
	s.check(s.topics.Grow(t.Context(), s.find("q").Topic(), 2))
	s.expectOffsets(0, 0)
	s.commitOffset(1)
	_, err := s.v.NewMoveKeeper().Round(t.Context())
	s.check(err)
	var deletion logstore.Txn // as a node of an earlier release makes it; this one refuses
	s.store.Scan("g/", func(key string, _ []byte) bool {
		deletion.Do = append(deletion.Do, logstore.Remove(key))
		return true
	})
	_, err = s.store.Commit(t.Context(), deletion)
	s.check(err)
	s.expectOffsets(-1, -1)
	s.moveBack()
	s.expectDrained("q", "1")
}

func TestAnInterruptedMoveDoesNotLeaveTheQueuePaused(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "held", "a")
	s.get("q", s.holder("slow"))
	q := s.find("q")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := q.MoveToGroup(ctx, Move{Group: "g", Timeout: time.Hour})
		ended <- err
	}()
	seed.Await(t, "the pause", func() bool { return s.v.IsPaused(q.Topic()) })
	s.expectDrained("q")
	cancel()
	if err := <-ended; err == nil {
		t.Fatal("the move has succeeded")
	}
	s.expectDrained("q", "a")

	s.publish("q", "b")
	dying, keeper := moveRun{q: q}, s.v.NewMoveKeeper()
	pass := func(d time.Duration) {
		s.clock.Add(d.Milliseconds())
		_, err := keeper.Round(t.Context())
		s.check(err)
	}
	for range 5 {
		_, err := dying.keepPaused(t.Context())
		s.check(err)
		pass(2 * moveRenewal)
		s.expectDrained("q")
	}
	pass(moveAbandoned)
	s.expectDrained("q", "b")
}

func TestWhatCannotBeMoved(t *testing.T) {
	t.Parallel()
	for words, d := range map[string]Declaration{
		"last AMQP":         {AutoDelete: true},
		"than 2000 partiti": {Arguments: table(argPartitions, topic.MovedPartitionsMax+1)},
	} {
		s := withGroups(newStand(t))
		d.Namespace, d.Name = "/", "q"
		_, err := s.v.Declare(t.Context(), d)
		s.check(err)
		_, err = s.tryMove(time.Minute)
		s.expectRefusal(err, words)
	}
	s := withGroups(newStand(t))
	s.declare("q", argType, "quorum")
	s.publish("q", "a")
	s.moveAt(0)
	if tp := s.find("q").Topic(); tp.PriorityShard(9) != tp.Shards[0] {
		t.Error("a moved quorum queue has gained a partition")
	}
	_, err := s.find("q").MoveToGroup(t.Context(), Move{Group: "other"})
	s.expectRefusal(err, `moved to group "g"`)
	_, err = s.find("q").MoveFromGroup(t.Context(), Move{Group: "other"})
	s.expectRefusal(err, `not to "other"`)
}

// Busy workers replace their claims all the time. A move must still see every one of them.
func TestAMoveAmongBusyWorkersCutsExactly(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a := withGroups(c.nodes["n1"])
	a.declare("q", "x-ack-policy", "retain")
	const messages = 2000
	bodies := make([]string, messages)
	for i := range bodies {
		bodies[i] = fmt.Sprint(i)
	}
	a.produce("q", 0, bodies...)
	c.passed(c.nodes["n2"])
	var mu sync.Mutex
	var settled int64
	count := func() int64 {
		mu.Lock()
		defer mu.Unlock()
		return settled
	}
	var workers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer workers.Wait()
	defer stop()
	for _, node := range c.nodes {
		h, to, random := node.holder("worker"), newSink(20), seed.Rand(t)
		consumer := node.consume("q", h, to, false)
		workers.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-to.arrived:
				}
				for _, g := range to.take() {
					end := func() error { return h.Requeue(ctx, []Lease{g.lease}, Nacked) }
					if random.IntN(5) > 0 {
						mu.Lock()
						settled++
						mu.Unlock()
						end = func() error { return h.Settle(ctx, []Lease{g.lease}) }
					}
					if err := end(); err != nil && ctx.Err() == nil {
						t.Error(err)
					}
					to.settled(1)
					consumer.Wake()
				}
			}
		})
	}
	for at := int64(0); at < messages; {
		seed.Await(t, "progress", func() bool { return count() > at })
		done, err := a.tryMove(2 * time.Minute)
		a.check(err)
		if at = done.Partitions[0].Offset; at != count() {
			t.Fatalf("the group begins at %d, and %d messages are settled", at, count())
		}
		a.moveBack()
	}
}

func TestADeclarationLeavesAMovedImplicitTopicMoved(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	_, err := s.topics.Create(t.Context(), topic.Spec{
		Namespace: "/", Name: "q", Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: topic.ImplicitKafka,
	})
	s.check(err)
	s.publish("q", "a")
	s.moveAt(0)
	s.declare("q")
	s.moveBack()
	s.expectDrained("q", "a")
}

func TestRetentionOfAMovedQueueFollowsTheGroup(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q", "x-retention-ms", 1000)
	s.publish("q", "0", "1", "2")
	s.moveAt(0)
	s.commitOffset(1)
	sweeper := s.v.NewSettledSweeper(topic.StandardDefaults, time.Second)
	expectStored := func(want int64) {
		t.Helper()
		s.clock.Add(time.Minute.Milliseconds())
		_, followed := s.v.NewMoveKeeper().Round(t.Context())
		_, swept := sweeper.Round(t.Context())
		n, err := s.store.Live(s.find("q").Topic().Shards[0])
		if err := errors.Join(followed, swept, err); err != nil || n != want {
			t.Fatalf("the log has %d messages (%v), want %d", n, err, want)
		}
	}
	expectStored(2)
	s.commitOffset(2)
	s.moveBack()
	expectStored(1)
	s.expectDrained("q", "2")
}

func TestOnlyABacklogOfSeveralPrioritiesKeepsAQueueFromMoving(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{{"x-max-priority", 2}, {argType, "quorum"}} {
		s := withGroups(newStand(t))
		s.declare("q", args...)
		for priority := range 2 {
			s.check(s.publishWithPriority(s.find("q").Topic(), priority, "m"))
		}
		_, err := s.tryMove(time.Minute)
		s.expectRefusal(err, "several priorities")
		s.settleNext("q")
		done, err := s.tryMove(time.Minute)
		s.check(err)
		if p := done.Partitions; p[0].Waiting != 1 || p[1].Waiting != 0 || p[1].Offset != 1 {
			t.Errorf("%v: the group begins at %+v", args, p)
		}
	}
}
