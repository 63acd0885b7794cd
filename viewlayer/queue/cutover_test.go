package queue

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/racetest"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In these tests the queue "q" gets the keys "a" and "b" of amq.direct, and the topic "a" gets "a".
// A message's routing key is the first letter of its body.

var toTopicA = Cutover{Move: Move{Group: "g", Timeout: time.Minute}, Topics: []string{"a"}}

func cutoverTest(t *testing.T, test func(movingStand), queueArgs ...any) {
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t)
		groups, err := group.Open(group.Options{Store: s.store, Topics: s.topics, Now: s.now, NewID: rand.Text})
		s.check(err)
		t.Cleanup(groups.Close)
		s.v.AttachGroups(groups)
		s.declare("q", queueArgs...)
		s.bindEvents()
		test(movingStand{s, groups})
	})
}

func (s *stand) bindEvents() {
	s.createAs(topic.ImplicitKafka, "a", 1)
	s.bindKeys("amq.direct", "q", "a", "b")
	s.bindKeys("amq.direct", "a", "a")
}

func (s *stand) bindKeys(source, name string, keys ...string) {
	s.t.Helper()
	for _, key := range keys {
		s.check(s.v.router.Bind(s.t.Context(), exchange.Binding{Namespace: "/", Source: source, Destination: name, Key: key}))
	}
}

func (s *stand) topicNamed(name string) *topic.Topic {
	t, err := s.topics.Find("/", name)
	s.check(err)
	return t
}

func (s *stand) routeEvents(bodies ...string) *publish.WriteBatch {
	s.v.router.Refresh()
	g := &publish.WriteBatch{Log: s.store, Gate: s.v}
	for _, body := range bodies {
		var to exchange.Route
		s.check(s.v.router.Route("/", &message.Published{Exchange: []byte("amq.direct"), RoutingKey: []byte(body[:1]), Body: []byte(body)}, &to))
		s.check(g.Add(to.Queues, &to.Message, s.clock.Load()))
	}
	return g
}

func (s *stand) storeEvents(g *publish.WriteBatch) {
	s.t.Helper()
	s.check(g.Store(s.t.Context(), s.store, publish.Plan{OnRefusal: publish.StoreNone.Always}))
}

func (s *stand) emit(bodies ...string) { s.t.Helper(); s.storeEvents(s.routeEvents(bodies...)) }

func (s movingStand) cutOver(c Cutover) error {
	return racetest.ErrorOf(s.find("q").CutOver(s.t.Context(), c))
}

func (s movingStand) rollBack(c Cutover) error {
	return racetest.ErrorOf(s.find("q").RollBack(s.t.Context(), c))
}

func (s movingStand) commitInA(offset int64) {
	b := group.Bookmark{TopicPartition: group.TopicPartition{Topic: s.topicNamed("a").ID}, Offset: offset}
	s.check(racetest.ErrorOf(s.groups.Commit(s.t.Context(), &group.CommitRequest{
		Namespace: "/", Group: "g", Generation: -1, Retention: -1, Bookmarks: []group.Bookmark{b},
	})))
}

// unreadInA returns what the group would get now. Without a cutover it does not run.
func (s movingStand) unreadInA() (bodies []string) {
	if name, _ := s.v.CutoverOf(s.topicNamed("q")); name == "" {
		return nil
	}
	s.check(s.v.awaitLatest(s.t.Context()))
	a := s.topicNamed("a")
	offsets, _, err := s.groups.Committed("g", a)
	s.check(err)
	var r partition.Reader
	s.check(racetest.ErrorOf(r.Load(s.store, a.Shards[0], offsets[0], 1<<20)))
	for r.NextBatch(true) {
		for r.Next() {
			bodies = append(bodies, string(r.Record().Value))
		}
	}
	return bodies
}

func (s movingStand) expectUnread(want ...string) {
	s.t.Helper()
	if got := s.unreadInA(); !slices.Equal(got, want) {
		s.t.Fatalf("the group gets %q, want %q", got, want)
	}
}

func (s *stand) takeInOrder(queue string) (bodies []string) {
	h := s.holder("worker")
	for g, ok := s.tryGet(queue, h); ok; g, ok = s.tryGet(queue, h) {
		s.check(h.Settle(s.t.Context(), []Lease{g.lease}))
		bodies = append(bodies, g.body)
	}
	return bodies
}

func (s *stand) expectInOrder(queue string, want ...string) {
	s.t.Helper()
	if got := s.takeInOrder(queue); !slices.Equal(got, want) {
		s.t.Fatalf("queue %s has %q, want %q", queue, got, want)
	}
}

func TestCutoverDecidesWhenAMessageCommits(t *testing.T) {
	t.Parallel()
	for _, keyed := range []bool{false, true} { // with a key, only the two queues share a batch
		cutoverTest(t, func(s movingStand) {
			s.declare("other")
			s.bindKeys("amq.direct", "other", "a", "b")
			if keyed {
				s.set("a", topic.ConfigRecordKey, "message-id")
			}
			early := s.routeEvents("b1", "a1", "b2", "a2", "b3")
			s.check(s.cutOver(toTopicA))
			s.storeEvents(early)
			s.expectUnread("a1", "a2")
			s.expectInOrder("q", "b1", "b2", "b3")
			s.commitInA(1)
			late := s.routeEvents("a3")
			s.check(s.rollBack(toTopicA))
			s.storeEvents(late)
			s.expectInOrder("q", "a2", "a3")
			s.expectInOrder("other", "b1", "a1", "b2", "a2", "b3", "a3")
			s.expectStored("a", 3)
			s.check(racetest.ErrorOf(s.v.NewMoveKeeper().Round(s.t.Context())))
			if n := s.store.Count("cutover/"); n != 0 {
				s.t.Errorf("%d keys are left", n)
			}
		})
	}
}

func TestCutoverWaitsForTheBacklog(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.emit("a1", "a2")
		s.expectRefusal(s.cutOver(toTopicA), "2 messages and no consumer")
		s.settleNext("q")
		h := s.holder("worker")
		held := s.get("q", h)
		c := s.consume("q", h, newSink(1), false)
		s.expectRefusal(s.cutOver(toTopicA), "is cut over, but after 1m0s 1 earlier messages")
		s.check(errors.Join(h.Settle(s.t.Context(), []Lease{held.lease}), c.Cancel(s.t.Context())))
		s.emit("a3")
		s.check(s.cutOver(toTopicA))
		s.expectUnread("a3")
	})
}

func TestCutoverAndRollbackRespectLengthLimits(t *testing.T) {
	t.Parallel()
	for _, overflow := range []string{"reject-publish", "drop-head"} {
		cutoverTest(t, func(s movingStand) {
			s.declare("retry", "x-dead-letter-exchange", "amq.direct", "x-dead-letter-routing-key", "a", "x-dead-letter-strategy", "at-least-once")
			s.check(s.cutOver(toTopicA))
			s.emit("b1", "b2", "a1", "a2")
			s.publish("retry", "a3")
			s.rejectAll("retry")
			s.expectInOrder("q", "b1", "b2")
			s.expectRefusal(s.rollBack(toTopicA), `length limit (at offset 2 in partition 0 of topic "a"); repeat the command to continue (2 records`)
			s.expectUnread("a3")
			s.expectInOrder("q", "a1", "a2")
			s.check(s.rollBack(toTopicA))
			s.expectInOrder("q", "a3")
		}, "x-max-length", 2, "x-overflow", overflow)
	}
}

func TestRollbackCopiesMoreThanOneChunk(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.check(s.cutOver(toTopicA))
		var bodies []string
		for i := range 50 {
			bodies = append(bodies, fmt.Sprint("a", i, strings.Repeat(".", chunkBytes/40)))
		}
		for some := range slices.Chunk(bodies, 3) { // a chunk ends within a batch
			s.emit(some...)
		}
		s.check(s.rollBack(toTopicA))
		if got := s.takeInOrder("q"); !slices.Equal(got, bodies) {
			s.t.Errorf("the queue has %.4q", got)
		}
	})
}

// Such a transaction was routed without the queue, and its records still look open.
func TestRollbackWaitsForAKafkaCommitThatIsNotDurable(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.check(s.cutOver(toTopicA))
		release := s.store.Hold([]logstore.Hold{{Shard: s.topicNamed("a").Shards[0], Writer: 7}})
		s.expectRefusal(s.rollBack(toTopicA), "open Kafka transaction")
		release()
		s.check(s.rollBack(toTopicA))
	})
}

func TestRollbackAsksAboutUnroutedRecords(t *testing.T) {
	t.Parallel()
	for skips, want := range map[bool][]string{true: {"a1", "a2"}, false: {"a1", "c1", "a2"}} {
		cutoverTest(t, func(s movingStand) {
			s.bindKeys("amq.direct", "a", "c")
			s.check(s.cutOver(toTopicA))
			s.emit("a1", "c1", "a2")
			s.expectRefusal(s.rollBack(toTopicA), `exchange "amq.direct" and routing key "c"`)
			choice := toTopicA
			choice.SkipUnrouted, choice.CopyUnrouted = skips, !skips
			s.check(s.rollBack(choice))
			s.expectInOrder("q", want...)
		})
	}
}

func TestWorkersTakeOverFromAGroupThatAlwaysReadTheTopics(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		keeping := toTopicA
		keeping.KeepOffsets = true
		s.emit("a1", "a2")
		s.expectRefusal(s.cutOver(keeping), "empty and unbound")
		s.check(s.topics.Delete(s.t.Context(), s.topicNamed("q")))
		s.declare("q")
		s.expectRefusal(s.cutOver(keeping), "no offsets to keep")
		s.commitInA(1)
		s.check(s.cutOver(keeping))
		s.bindKeys("amq.direct", "q", "a")
		s.emit("a3")
		s.expectInOrder("q")
		s.check(s.rollBack(toTopicA))
		s.expectInOrder("q", "a2", "a3")
	})
}

func TestPublisherRemovesAnAbandonedFence(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.check(racetest.ErrorOf(s.store.Commit(s.t.Context(), cutoverOf(s.topicNamed("q")).Raise([]byte("dead node")))))
		for _, body := range []string{"b1", "a1", "a2"} {
			began := time.Now()
			if s.emit(body); time.Since(began) >= cutover.FenceTimeout != (body == "a1") {
				s.t.Errorf("%s has waited for %v", body, time.Since(began))
			}
		}
		s.expectInOrder("q", "b1", "a1", "a2")
	})
}

func (s *stand) declareDelayedBefore(names ...string) {
	s.check(s.v.router.Declare(s.t.Context(), exchange.Declaration{
		Namespace: "/", Name: "later", Type: exchange.Delayed, Durable: true, Arguments: table("x-delayed-type", "direct"),
	}))
	s.check(s.v.router.Bind(s.t.Context(), exchange.Binding{Namespace: "/", Source: "amq.direct", Destination: "later", ToExchange: true}))
	for _, name := range names {
		s.bindKeys("later", name, "a")
	}
}

func TestCutoverRefusesWhatWouldBreakItsGuarantee(t *testing.T) {
	t.Parallel()
	for words, prepare := range map[string]func(movingStand){
		`topic "a" is a queue`:          func(s movingStand) { s.declare("a") },
		`topic "a" is compacted`:        func(s movingStand) { s.set("a", topic.ConfigCleanupPolicy, "compact") },
		"deletes acknowledged":          func(s movingStand) { s.set("a", topic.ConfigAckPolicy, "delete") },
		`delayed exchange "later"`:      func(s movingStand) { s.declareDelayedBefore("q") },
		"paused":                        func(s movingStand) { s.check(s.find("q").Pause(s.t.Context())) },
		"is moved to group":             func(s movingStand) { s.moveAt(0) },
		"because it has route.exchange": func(s movingStand) { s.set("q", topic.ConfigRouteExchange, "amq.direct") },
		"has no binding": func(s movingStand) {
			s.check(s.topics.Delete(s.t.Context(), s.topicNamed("a")))
			s.createRetained("a")
		},
		`in place of queue "other"`: func(s movingStand) {
			s.declare("other")
			s.check(racetest.ErrorOf(s.find("other").CutOver(s.t.Context(), toTopicA)))
		},
	} {
		cutoverTest(t, func(s movingStand) {
			prepare(s)
			s.expectRefusal(s.cutOver(toTopicA), words)
		})
	}
}

func TestCutoverProtectsItsTopicsUntilTheQueueIsDeleted(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		ctx := s.t.Context()
		s.check(s.cutOver(toTopicA))
		otherGroup := toTopicA
		otherGroup.Group = "h"
		for _, err := range []error{
			s.topics.Delete(ctx, s.topicNamed("a")), s.topics.Grow(ctx, s.topicNamed("a"), topic.MovedPartitionsMax+1),
			racetest.ErrorOf(s.tryMove(time.Second)), s.cutOver(otherGroup), s.rollBack(otherGroup),
		} {
			s.expectRefusal(err, "is cut over to")
		}
		for name, change := range map[string]topic.Change{
			"a": {Name: topic.ConfigCleanupPolicy, Value: "compact"}, "q": {Name: topic.ConfigRouteExchange, Value: "amq.direct"},
		} {
			if err := s.topics.Alter(ctx, s.topicNamed(name), []topic.Change{change}); !errors.As(err, new(*topic.ConfigError)) {
				s.t.Errorf("setting %s: %v", change.Name, err)
			}
		}
		s.declare("a")
		s.check(s.topics.Grow(ctx, s.topicNamed("a"), 2))
		if offsets, _, _ := s.groups.Committed("g", s.topicNamed("a")); s.topicNamed("a").IsQueue() || !slices.Equal(offsets, []int64{0, 0}) {
			s.t.Errorf("the topic was adopted, or the group's offsets %v are wrong", offsets)
		}
		s.check(s.topics.Delete(ctx, s.topicNamed("q")))
		s.check(s.topics.Delete(ctx, s.topicNamed("a")))
	})
}

func (s *stand) expectSentences(got []string, want ...string) {
	s.t.Helper()
	if !slices.EqualFunc(got, want, strings.Contains) {
		s.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestCutoverWarnsOfDifferentBindings(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.createRetained("wide")
		s.bindKeys("amq.direct", "wide", "a", "c")
		done, err := s.find("q").CutOver(s.t.Context(), Cutover{Move: Move{Group: "g", DryRun: true, Force: true}, Topics: []string{"wide", "a"}})
		s.check(err)
		s.expectSentences(done.Warnings, `"a" can reach both "a" and "wide"`, `"b" can miss all`, `"c" can reach "wide" without`)
		s.emit("a1")
		s.expectInOrder("q", "a1")
	})
}

func TestCutoverReportsMessagesThatNobodyHandles(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		expect := func(want ...string) {
			s.t.Helper()
			s.expectSentences(s.v.MoveProblems(s.topicNamed("q")), want...)
		}
		s.check(s.cutOver(toTopicA))
		s.emit("a1")
		expect()
		s.clock.Add(time.Hour.Milliseconds())
		expect(`no member of group "g" subscribes to "a", where 1 messages`)
		s.commitInA(1)
		s.emit("b1")
		s.declareDelayedBefore("a")
		expect("delayed exchange", "no consumer for 1 messages")
	})
}

func openCutoverRacer(t *testing.T, store *logstore.Store, name string) racetest.Steps {
	r := newRacer(t, store, name)
	s := withGroups(r.stand)
	go r.v.Follow(r.ctx)
	steps := r.steps()
	maps.Copy(steps, racetest.Steps{
		"bind": func([]string) any { s.bindEvents(); return nil },
		"emit": func(bodies []string) any { s.emit(bodies...); return nil },
		"cut": func([]string) any { // nobody works the backlog off
			brief := toTopicA
			brief.Timeout = 2 * cutover.FenceTimeout
			err := s.cutOver(brief)
			return err == nil || strings.Contains(err.Error(), "is cut over, but")
		},
		"rollback":              func([]string) any { return s.rollBack(toTopicA) },
		"send":                  func(words []string) any { s.publish(words[0], words[1]); return nil },
		"hold":                  func([]string) any { return r.takeOne(s.find("retry"), false) },
		"reject-in-transaction": func([]string) any { return r.worker.Commit(r.ctx, nil, r.leases, new(publish.WriteBatch)) },
		"overflow": func([]string) any { // the publisher cannot be told, so the dead letter is in its transaction
			g := publish.WriteBatch{Log: store, Gate: r.v, Keeps: true}
			s.check(g.Add([]*topic.Topic{s.topicNamed("retry")}, &message.Published{Body: []byte("a1")}, s.clock.Load()))
			return g.Commit(r.ctx, store, logstore.Txn{})
		},
		"handled": func([]string) any {
			s.check(r.v.awaitLatest(r.ctx))
			return append(s.takeInOrder("q"), s.unreadInA()...)
		},
	})
	return steps
}

func TestEachWriterRacesWithCutoverAndRollback(t *testing.T) {
	t.Parallel()
	const retry = "declare retry x-dead-letter-exchange=amq.direct x-dead-letter-routing-key=a"
	for move, before := range map[string]string{"cut": "", "rollback": "cut; "} {
		before = "declare; bind; take; there take; " + before
		races := []racetest.Race{
			{Slow: "emit a1", Quick: move},
			{Slow: move, Quick: "emit a1"},
			{Before: retry + "; send retry a1; hold", Slow: "reject | reject-in-transaction", Quick: move},
			{Before: retry + " x-message-ttl=1000; send retry a1; wait 1m", Slow: "hold", Quick: move},
			{Before: retry + " x-max-length=0 x-overflow=reject-publish-dlx", Slow: "overflow", Quick: move},
		}
		for _, r := range races {
			r.Before, r.After, r.Ends = before+r.Before, "handled", "[a1]"
			racetest.Run(t, openCutoverRacer, r)
		}
	}
}

func TestOmittedDeadLetterLeavesRoomForTheNext(t *testing.T) {
	t.Parallel()
	cutoverTest(t, func(s movingStand) {
		s.declare("retry", "x-dead-letter-exchange", "amq.direct")
		s.bindKeys("amq.fanout", "retry", "")
		s.check(s.cutOver(toTopicA))
		s.emitCaptured("amq.fanout", "a")
		s.emitCaptured("amq.fanout", "b")
		h := s.holder("worker")
		rejected := []Lease{s.get("retry", h).lease, s.get("retry", h).lease}
		s.check(h.Commit(s.t.Context(), nil, rejected, new(publish.WriteBatch)))
		s.expectUnread("a")
		s.expectInOrder("q", "b")
	}, "x-max-length", 1, "x-overflow", "reject-publish")
}
