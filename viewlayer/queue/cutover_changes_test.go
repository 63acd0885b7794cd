package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func toTopics(names ...string) Cutover { return Cutover{Move: toTopicA.Move, Topics: names} }

func (s *stand) addEventTopic(name string) {
	s.createRetained(name)
	s.bindKeys("amq.direct", name, name)
}

func (s *stand) deleteNamed(name string) error {
	return s.topics.Delete(s.t.Context(), s.topicNamed(name))
}

func (s movingStand) rollbackWarnings(c Cutover) []string {
	c.DryRun = true
	done, err := s.find("q").RollBack(s.t.Context(), c)
	s.check(err)
	return done.Warnings
}

func TestRepeatedCutoverSkipsOnlyWhatTheQueueHad(t *testing.T) {
	t.Parallel()
	b := exchange.Binding{Namespace: "/", Source: "amq.direct", Destination: "q", Key: "a"}
	recreate := func(s movingStand) {
		s.check(s.deleteNamed("q"))
		s.emit("a1")
		s.declare("q")
		s.bindKeys("amq.direct", "q", "a")
	}
	rebind := func(s movingStand) {
		s.check(s.v.router.Unbind(s.t.Context(), b))
		s.emit("a1", "b1")
		s.bindKeys("amq.direct", "q", "a")
	}
	reroute := func(s movingStand) {
		s.set("a", topic.ConfigRouteExchange, "amq.fanout")
		s.emit("a1")
		s.set("a", topic.ConfigRouteExchange, "amq.direct")
	}
	for name, c := range map[string]struct {
		change func(movingStand)
		asks   bool
		unread []string
	}{
		"nothing": {func(s movingStand) { s.emit("a1") }, false, nil},
		"redeployed": {func(s movingStand) {
			s.bindKeys("amq.direct", "q", "a")
			s.declare("z")
			s.bindKeys("amq.topic", "z", "z")
			s.emit("a1")
		}, false, nil},
		"bound again":       {rebind, true, []string{"a1"}},
		"routed again":      {reroute, true, []string{"a1"}},
		"new queue":         {recreate, false, []string{"a1"}},
		"new queue in use":  {func(s movingStand) { recreate(s); s.emit("a2") }, true, []string{"a1", "a2"}},
		"the group has run": {func(s movingStand) { s.emit("a1", "a2"); s.commitInA(1) }, true, []string{"a2"}},
		"unbound":           {func(s movingStand) { s.check(s.v.router.Unbind(s.t.Context(), b)); s.emit("a1", "b1") }, true, []string{"a1"}},
	} {
		for _, keeps := range []bool{true, false} {
			cutoverTest(t, func(s movingStand) {
				s.t.Log(name, keeps)
				s.set("a", topic.ConfigRouteExchange, "amq.direct")
				s.check(s.cutOver(toTopicA))
				s.check(s.rollBack(toTopicA))
				c.change(s)
				s.takeInOrder("q")
				again := toTopicA
				if c.asks {
					s.expectRefusal(s.cutOver(again), "add -unread keep")
					again.KeepUnread, again.SkipUnread = keeps, !keeps
				}
				done, err := s.find("q").CutOver(s.t.Context(), again)
				s.check(err)
				if c.unread == nil {
					s.expectSentences(done.Warnings, "can miss all")
				}
				if again.SkipUnread {
					s.expectUnread()
				} else {
					s.expectUnread(c.unread...)
				}
			})
		}
	}
}

func TestRepeatedCutoverChecksEveryUnreadRecord(t *testing.T) {
	t.Parallel()
	for _, middle := range []string{"a", "c"} {
		cutoverTest(t, func(s movingStand) {
			s.bindKeys("amq.direct", "a", "c")
			s.check(s.cutOver(toTopicA))
			s.check(s.rollBack(toTopicA))
			s.expectRefusal(racetest.ErrorOf(s.find("q").MoveFromGroup(s.t.Context(), toTopicA.Move)), "has already finished")
			many := slices.Repeat([]string{strings.Repeat("a", chunkReadBytes/10)}, 20)
			for _, body := range slices.Concat(many, []string{middle}, many) {
				s.emit(body)
			}
			s.takeInOrder("q")

			scan := routeScan{store: s.store, rerouters: []rerouter{s.v.router.PartitionRerouter(s.topicNamed("q"))}, verified: map[logstore.Shard]int64{}}
			had, calls, err := false, 0, error(errVerifying)
			for ; err != nil && calls < 41; calls++ {
				scan.limit = 1
				had, err = scan.allReachQueues(s.topicNamed("a"), 0, 0, 41)
			}
			if err != nil || calls < 2 || had != (middle == "a") {
				s.t.Errorf("with %s, the scan returns %v, %v after %d calls", middle, had, err, calls)
			}
			if middle == "c" {
				s.expectRefusal(s.cutOver(toTopicA), "has not read 41")
			} else {
				s.check(s.cutOver(toTopicA))
				s.expectUnread()
			}
		})
	}
}

func TestCutoverTakesMoreTopics(t *testing.T) {
	t.Parallel()
	for _, hasRead := range []bool{false, true} {
		cutoverTest(t, func(s movingStand) {
			s.addEventTopic("b")
			s.check(s.cutOver(toTopics("b")))
			s.emit("b1", "a1", "a2")
			s.expectRefusal(s.cutOver(toTopicA), "to add topics, list these too")
			want := []string{"b1", "a3"}
			if hasRead {
				s.commitInA(1)
				s.expectSentences(s.rollbackWarnings(toTopics("b")), "committed nothing", `also reads the topics "a"`)
				done, err := s.find("q").CutOver(s.t.Context(), toTopics("a", "b"))
				s.check(err)
				s.expectSentences(done.Warnings, "2 messages, which the group may get too")
				want = []string{"a2", "b1", "a3"}
			} else {
				s.expectRefusal(s.cutOver(toTopics("a", "b")), "2 messages and no consumer")
			}
			s.expectInOrder("q", "a1", "a2")
			more := toTopics("a", "b")
			if !hasRead {
				s.expectRefusal(s.cutOver(more), "has not read 2")
				more.SkipUnread = true
			}
			s.check(s.cutOver(more))
			s.check(s.cutOver(toTopics("b"))) // the earlier command changes nothing
			s.clock.Add(1)
			s.emit("a3")
			s.expectInOrder("q")
			s.check(s.rollBack(toTopics("a", "b")))
			s.expectInOrder("q", want...)
		})
	}
}

func TestRollbackMergesTopicsByTime(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.addEventTopic("b")
		s.check(s.cutOver(toTopics("a", "b")))
		s.emit("b1", "b2")
		for _, body := range []string{"a1", "b3", "a2", "a3", "b4"} {
			s.clock.Add(1)
			s.emit(body)
		}
		s.clock.Add(-10)
		s.emit("b5")
		want := []string{"b1", "b2", "a1", "b3", "a2", "a3", "b4", "b5"}

		var got []string
		withoutMemory := timeMerge{store: s.store}
		s.check(withoutMemory.run([]*unreadPartition{{topic: s.topicNamed("a"), end: 3}, {topic: s.topicNamed("b"), end: 5}}, func(p *unreadPartition) error {
			got = append(got, string(p.reader.Record().Value))
			if held := -withoutMemory.capacity; held != p.reader.Size() {
				return fmt.Errorf("the merge holds %d bytes, and needs %d", held, p.reader.Size())
			}
			return nil
		}))
		s.expectSentences(got, want...)
		s.check(s.rollBack(toTopics("a", "b")))
		s.expectInOrder("q", want...)
	})
}

func TestRollbackLeavesRoomForNewMessages(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		cutoverTest(t, func(s movingStand) {
			s.check(s.cutOver(toTopicA))
			s.emit(slices.Repeat([]string{"a"}, 10)...)
			brief := toTopicA
			brief.Timeout = time.Second
			s.expectRefusal(s.rollBack(brief), "half of its length limit")
			s.emit("b", "b", "b", "b")
			s.expectInOrder("q", "a", "a", "a", "a", "a", "a", "b", "b", "b", "b")
			s.check(s.rollBack(toTopicA))
			s.expectInOrder("q", "a", "a", "a", "a")
		}, limit, 10)
	}
}

func TestRollbackWarnsOfAGroupThatNeverCommitted(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.check(s.cutOver(toTopicA))
		s.expectSentences(s.rollbackWarnings(toTopicA))
		s.emit("a1", "a2")
		s.expectSentences(s.rollbackWarnings(toTopicA), "repeat up to 2 messages")
		s.commitInA(1)
		s.expectSentences(s.rollbackWarnings(toTopicA))
	})
}

// withPeer adds the queue "peer", which shares the key "c" with the topic "a".
func (s movingStand) withPeer() Cutover {
	s.declare("peer")
	s.bindKeys("amq.direct", "peer", "c")
	s.bindKeys("amq.direct", "a", "c")
	both := toTopicA
	both.With = []*Queue{s.find("peer")}
	return both
}

func TestSeveralQueuesMoveTogether(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		both := s.withPeer()
		s.bindKeys("amq.direct", "a", "d", "e")
		s.bindKeys("amq.direct", "q", "d")
		s.bindKeys("amq.direct", "peer", "d")
		s.emit("c0")
		s.expectRefusal(s.cutOver(both), "1 messages and no consumer")
		s.expectInOrder("peer", "c0")
		early := s.routeEvents("c1", "a1", "c2", "d1", "e1")
		s.check(s.cutOver(both))
		s.storeEvents(early)
		s.expectInOrder("peer")
		s.commitInA(2)
		s.expectRefusal(s.rollBack(toTopicA), `together with the queues "peer"`)
		narrow := toTopicA
		narrow.MayName = func(*topic.Topic) bool { return false }
		s.expectRefusal(s.rollBack(narrow), "together with a queue that this user may not access")
		s.declare("third")
		s.expectRefusal(racetest.ErrorOf(s.find("third").CutOver(s.t.Context(), narrow)), "in place of another queue")
		s.expectRefusal(s.rollBack(both), `routing key "e"`)
		both.CopyUnrouted = true
		s.check(s.rollBack(both))
		s.emit("c3")
		s.expectInOrder("q", "a1", "d1", "e1")
		s.expectInOrder("peer", "c2", "d1", "c3")
		s.check(s.cutOver(both))
		s.expectUnread()

		s.check(s.deleteNamed("q"))
		s.expectRefusal(s.deleteNamed("a"), "peer")
		s.check(s.deleteNamed("peer"))
		s.check(racetest.ErrorOf(s.v.NewMoveKeeper().Round(s.t.Context())))
		if n := s.store.Count("cutover/"); n != 0 {
			s.t.Errorf("%d keys are left", n)
		}
	})
}

func TestAbandonedFencesOfOneMoveTimeOutTogether(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.withPeer()
		for _, name := range []string{"q", "peer"} {
			s.check(racetest.ErrorOf(s.store.Commit(s.t.Context(), cutoverOf(s.topicNamed(name)).Raise([]byte("dead node")))))
		}
		began := time.Now()
		s.emit("a1", "c1")
		if waited := time.Since(began); waited >= 2*cutover.FenceTimeout {
			s.t.Errorf("the publisher has waited for %v", waited)
		}
	})
}

func TestDeletionRacesWithChangesOfItsCutover(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T, store *logstore.Store, name string) racetest.Steps {
		r := newRacer(t, store, name)
		s, steps := withGroups(r.stand), r.steps()
		steps["share"] = func([]string) any { s.bindEvents(); return s.cutOver(s.withPeer()) }
		steps["finish"] = func(names []string) any { return s.deleteNamed(names[0]) }
		steps["protected"] = func([]string) any {
			s.check(r.v.awaitLatest(r.ctx))
			return fmt.Sprint(store.Count("cutover/t/"), " topics")
		}
		return steps
	}
	racetest.Run(t, open, racetest.Race{Before: "declare; share", Slow: "finish q", Quick: "finish peer", After: "protected", Ends: "0 topics"})
}

func TestFinishingACaptureCutoverIsAnnounced(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.set("a", topic.ConfigCaptureExchanges, ".*")
		done, err := s.find("q").CutOver(s.t.Context(), toTopicA)
		s.check(err)
		s.expectSentences(done.Warnings, "keep the queue", "other queues")
		s.expectSentences(s.v.AtStake(s.t.Context(), s.topicNamed("q")), "returned as unroutable")
	})
}
