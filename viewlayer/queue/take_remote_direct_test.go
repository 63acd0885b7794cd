package queue

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func largeBody(start string) string { return start + strings.Repeat(".", packtest.Large-len(start)) }

// pack appends large messages in one batch, which only the bucket has.
func (s coldStand) pack(queue string, starts ...string) {
	s.t.Helper()
	t, err := s.topics.Find("/", queue)
	s.check(err)
	b := record.NewBuilder()
	for _, start := range starts {
		b.Append(s.clock.Load(), nil, []byte(largeBody(start)), nil)
	}
	batch, err := b.Build()
	s.check(err)
	packtest.Start(s.store)
	txn := logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(t.Shards[0], batch)}}
	if txn.Packed = s.store.Pack(s.t.Context(), txn.Do); txn.Packed == nil {
		s.t.Fatal("the batch is in no pack")
	}
	_, err = s.store.Commit(s.t.Context(), txn)
	s.check(err)
	s.emptyCache()
}

func (s coldStand) emptyCache() { time.Sleep(7 * time.Minute) }

func TestConsumersOutwaitAnUnreadablePack(t *testing.T) {
	for kind, arguments := range map[string][]any{"classic": nil, "stream": {argStreamOffset, "first"}} {
		t.Run(kind, func(t *testing.T) {
			withBucket(t, func(s coldStand) {
				s.declare("q", argType, kind)
				s.publish("q", "a")
				s.pack("q", "b")
				s.publish("q", "c")
				s.bucket.Set(buckettest.Hang)
				to := s.subscribe("q", arguments...)
				s.expectGot(to, "a")
				s.outage(func() { s.expectGot(to) })
				s.expectGot(to, largeBody("b"), "c")
			})
		})
	}
}

func TestQueuesWithPacksAreManagedWithoutTheBucket(t *testing.T) {
	withBucket(t, func(s coldStand) {
		for _, name := range []string{"purged", "deleted"} {
			sh := s.createAs(topic.ImplicitKafka, name, 1).Shards[0]
			s.declare(name)
			s.pack(name, "a", "b")
			s.appendMarker(sh)
		}
		s.bucket.Set(buckettest.Hang)
		expectTwo := func(n int64, err error) {
			s.t.Helper()
			if n != 2 || err != nil {
				s.t.Errorf("%d messages are counted: %v", n, err)
			}
		}
		s.promptly("the operator", func() {
			listed := s.find("purged").Topic()
			d, err := s.v.Describe(listed)
			expectTwo(d.Ready, err)
			expectTwo(partition.Count(s.store, listed.Shards[0], 0, maxOffset))
			s.v.HeadTimestamp(listed)
			_, err = partition.SkipHidden(s.store, listed.Shards[0], 0)
			s.check(err)
			if synctest.Wait(); s.bucket.Hanging() > 0 {
				s.t.Error("a list has begun a download")
			}
			expectTwo(s.v.Purge(s.t.Context(), "/", "purged", ""))
			expectTwo(s.v.Delete(s.t.Context(), "/", "deleted", "", false, false))
		})
	})
}

func TestALaterByteLimitNeedsNoPack(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("q")
		s.pack("q", "settled", "requeued", "waiting")
		s.publish("q", "11")
		s.pack("q", "last")
		h := s.holder("h")
		s.check(h.Settle(s.t.Context(), []Lease{s.get("q", h).lease}))
		s.check(h.Requeue(s.t.Context(), []Lease{s.get("q", h).lease}, Nacked))
		s.emptyCache()
		s.bucket.Set(buckettest.Hang)
		s.setPolicy("max-length-bytes", 3*packtest.Large+4, "overflow", "reject-publish")
		s.promptly("publishing", func() {
			if refused := s.offer("q", "22", "3"); refused != 1 {
				s.t.Errorf("%d messages were refused, want 1", refused)
			}
			s.setPolicy("max-length-bytes", packtest.Large+6)
			s.offer("q", "44")
		})
		s.bucket.Set(buckettest.None)
		s.expectAll("q", "11", largeBody("last"), "22", "44")
	})
}

func TestACopyOfAPackedMessageWaitsWithoutALock(t *testing.T) {
	withBucket(t, func(s coldStand) {
		ctx, h, ended := s.t.Context(), s.holder("h"), make(chan error, 1)
		s.declare("dead")
		s.declare("q", lettersTo("dead", "x-requeue", "tail")...)
		s.pack("q", "a", "b", "c")
		leases := []Lease{s.get("q", h).lease, s.get("q", h).lease, s.get("q", h).lease}
		s.emptyCache()
		s.bucket.Set(buckettest.Hang)
		go func() { ended <- h.Commit(ctx, nil, leases[:1], new(publish.WriteBatch)) }()
		synctest.Wait()
		s.promptly("the settlements", func() {
			s.check(h.Discard(ctx, leases[1:2]))
			s.check(h.Requeue(ctx, leases[2:], Nacked))
		})
		s.bucket.Set(buckettest.None)
		s.check(<-ended)
		s.sweepFor(3)
		s.expectAll("dead", largeBody("a"), largeBody("b"))
		s.expectAll("q", largeBody("c"))
	})
}

func TestAnUploadHoldsUpNoPublisherOfALimitedQueue(t *testing.T) {
	withBucket(t, func(s coldStand) {
		packtest.Start(s.store)
		s.declare("q")
		s.declare("limited", argRemoteWrite, "direct", "x-max-length", 2, "x-overflow", "reject-publish")
		s.setPolicy("remote-write", "direct")
		g, ended := publish.WriteBatch{Log: s.store, Gate: s.v, Direct: true}, make(chan error, 1)
		for _, name := range []string{"limited", "q", "limited"} {
			s.check(g.Add([]*topic.Topic{s.find(name).Topic()}, &message.Published{Body: []byte(largeBody(name))}, s.clock.Load()))
		}
		s.bucket.Set(buckettest.Hang)
		go func() { ended <- g.Commit(s.t.Context(), s.store, logstore.Txn{}) }()
		time.Sleep(time.Second)
		s.promptly("another publisher", func() { s.offer("limited", "first") })
		s.bucket.Set(buckettest.None)
		s.check(<-ended)
		for name, want := range map[string]int64{"q": 1, "limited": 0} {
			if n := s.store.LocalFrom(s.find(name).Topic().Shards[0]); n != want {
				s.t.Errorf("%s has %d messages in packs, want %d", name, n, want)
			}
		}
		s.expectAll("limited", "first", largeBody("limited"))
		s.expectAll("q", largeBody("q"))
	})
}

func TestDirectWritesNeedABucket(t *testing.T) {
	t.Parallel()
	for reason, o := range map[string]logstore.Options{
		"":         {Bucket: buckettest.NewMemory(), Sequencer: logtest.New()},
		"tier.url": {},
	} {
		s, errs := newStandOn(t, o), map[string]error{}
		config := map[string]string{topic.ConfigRemoteWrite: "direct"}
		_, errs["setting"] = s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: "new", Partitions: 1, Config: config})
		errs["change"] = s.topics.Alter(t.Context(), s.createAs(topic.Explicit, "old", 1), []topic.Change{{Name: topic.ConfigRemoteWrite, Value: "direct"}})
		_, errs["argument"] = s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "q", Durable: true, Arguments: table(argRemoteWrite, "direct")})
		errs["policy"] = s.v.CheckPolicy(table("remote-write", "direct"))
		for way, err := range errs {
			if (err == nil) != (reason == "") || !strings.Contains(fmt.Sprint(err), reason) {
				t.Errorf("the %s gets %v, want %q", way, err, reason)
			}
		}
	}
}

func TestExpiryLeavesAPackedHeadToItsConsumersForAWhile(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("q", argRemoteWrite, "direct")
		s.pack("q", "a")
		s.addIdle()
		s.bucket.Set(buckettest.Hang)
		e := s.v.NewExpirer()
		for _, step := range []struct{ after, downloads int }{{0, 0}, {packedHeadPause / 2, 0}, {packedHeadPause, 1}} {
			s.expireAfter(e, int64(step.after))
			if synctest.Wait(); s.bucket.Hanging() != step.downloads {
				s.t.Errorf("%+v: %d downloads", step, s.bucket.Hanging())
			}
		}
	})
}
