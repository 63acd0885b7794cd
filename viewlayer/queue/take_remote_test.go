package queue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// coldStand is a stand with a bucket. It runs in a bubble, where time passes only if all wait.
type coldStand struct {
	*stand
	bucket *buckettest.Faulty
}

func withBucket(t *testing.T, test func(s coldStand)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := buckettest.NewFaulty(buckettest.NewMemory())
		test(coldStand{newStandOn(t, logstore.Options{Bucket: b}), b})
	})
}

// offload moves what a partition has to one object.
func (s coldStand) offload(queue string, part int) {
	s.t.Helper()
	t, err := s.topics.Find("/", queue)
	s.check(err)
	_, ok, err := s.store.Offload(s.t.Context(), t.Shards[part], logstore.Offload{Before: math.MaxInt64, MinBytes: 1})
	if s.check(err); !ok {
		s.t.Fatalf("partition %d of queue %s has nothing to upload", part, queue)
	}
}

// promptly fails the test if f waits for the bucket.
func (s coldStand) promptly(what string, f func()) {
	s.t.Helper()
	begun := time.Now()
	if f(); time.Since(begun) > time.Second {
		s.t.Fatalf("%s has waited for %v", what, time.Since(begun))
	}
}

// expectGot checks what a consumer gets within some seconds.
func (s coldStand) expectGot(to *sink, want ...string) (all []got) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	var bodies []string
	for all = to.take(); len(bodies) < len(all); {
		bodies = append(bodies, all[len(bodies)].body)
	}
	to.mu.Lock()
	defer to.mu.Unlock()
	if !slices.Equal(bodies, want) || len(to.cancelled) > 0 {
		s.t.Fatalf("the consumer got %q and the cancellations %q, want %q", bodies, to.cancelled, want)
	}
	return all
}

// outage lets the bucket hang and then fail in each way, calls during each time, and heals it.
func (s coldStand) outage(during func()) {
	for _, fault := range []buckettest.Fault{buckettest.Hang, buckettest.Fail, buckettest.Garble, buckettest.Lose} {
		s.bucket.Set(fault)
		time.Sleep(40 * time.Second)
		during()
	}
	s.bucket.Set(buckettest.None)
}

func (s coldStand) subscribe(queue string, arguments ...any) *sink {
	s.t.Helper()
	to := newSink(0)
	c, err := s.find(queue).Consume(s.t.Context(), Subscription{Holder: s.holder("h"), Sink: to, Arguments: table(arguments...)})
	s.check(err)
	s.t.Cleanup(func() { s.check(c.Cancel(context.Background())) })
	return to
}

func (s coldStand) sweepFor(seconds int) {
	for range seconds {
		time.Sleep(time.Second)
		_, err := s.v.Sweep(s.t.Context())
		s.check(err)
	}
}

func TestConsumersOutwaitAFailingBucket(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("classic")
		s.declare("stream", argType, "stream")
		for _, name := range []string{"classic", "stream"} {
			s.publish(name, "a", "b")
			s.offload(name, 0)
			s.publish(name, "c")
		}
		s.bucket.Set(buckettest.Hang)
		classic, stream := s.subscribe("classic"), s.subscribe("stream", argStreamOffset, "first")
		s.outage(func() {
			s.expectGot(classic)
			s.expectGot(stream)
		})
		s.expectGot(classic, "a", "b", "c")
		s.expectGot(stream, "a", "b", "c")
	})
}

func TestAColdHeadHoldsUpNoOtherUseOfItsQueue(t *testing.T) {
	withBucket(t, func(s coldStand) {
		ctx := s.t.Context()
		s.declare("q", argMessageTTL, 1000)
		s.publish("q", "a", "b")
		s.offload("q", 0)
		s.bucket.Set(buckettest.Hang)
		q, failed := s.find("q"), make(chan error, 2)
		c := s.consume("q", s.holder("h"), newSink(0), false)
		go func() {
			_, _, err := q.Get(ctx, s.holder("getter"), false, func(*Delivery) {})
			failed <- err
		}()
		go func() { failed <- q.Peek(ctx, Position{}, func(*Delivery) bool { return true }) }()
		synctest.Wait()
		s.promptly("a count", func() {
			if n := s.ready("q"); n != 2 {
				t.Errorf("%d messages are ready", n)
			}
		})
		s.promptly("the head's timestamp", func() { s.v.HeadTimestamp(q.Topic()) })
		s.promptly("expiry", func() { s.expireAfter(s.v.NewExpirer(), 5000) })
		s.promptly("a cancellation", func() { s.check(c.Cancel(ctx)) })
		for range 2 {
			if err := <-failed; !is[*logstore.BucketError](err) {
				t.Errorf("a request for the head has ended with %v", err)
			}
		}
		s.promptly("a purge", func() {
			if n, err := s.v.Purge(ctx, "/", "q", ""); n != 2 || err != nil {
				t.Errorf("%d messages were purged: %v", n, err)
			}
		})
		s.publish("q", "c")
		s.promptly("the new head", func() { s.expectAll("q", "c") })
	})
}

func TestRemoteMessagesExpire(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		s.declare("q", lettersTo("dead", argMessageTTL, 1000)...)
		for _, body := range []string{"a", "b"} {
			s.publish("q", body)
			s.offload("q", 0)
		}
		e := s.v.NewExpirer()
		for range 10 {
			s.expireAfter(e, 1000)
			synctest.Wait()
		}
		s.expectStored("q", 0)
		s.expectAll("dead", "a", "b")
	})
}

func TestOnlyItsOwnPartitionAndLowerPrioritiesWaitForAColdMessage(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("equal", argPartitions, 3)
		s.produce("equal", 0, "returned")
		h := s.holder("first")
		s.check(h.Requeue(s.t.Context(), s.holdAll("equal", h), Nacked))
		s.produce("equal", 1, "cold")
		s.offload("equal", 0)
		s.offload("equal", 1)
		s.produce("equal", 0, "behind the returned one")
		s.declare("ranked", "x-max-priority", 2)
		s.produce("ranked", 1, "middle")
		s.offload("ranked", 1)
		s.produce("ranked", 0, "low")

		s.bucket.Set(buckettest.Hang)
		equal, ranked := s.subscribe("equal"), s.subscribe("ranked")
		s.outage(func() {
			s.produce("equal", 2, "local")
			s.produce("ranked", 2, "high")
			s.expectGot(equal, "local")
			s.expectGot(ranked, "high")
		})
		s.expectGot(ranked, "middle", "low")
		if got := equal.take(); len(got) != 3 {
			t.Errorf("after the outage the partitions gave %v", got)
		}
	})
}

func TestAShareFetchLeavesAColdPartitionOut(t *testing.T) {
	withBucket(t, func(s coldStand) {
		ctx, tp := s.t.Context(), s.createAs(topic.Explicit, "t", 2)
		s.produce("t", 0, "cold")
		s.offload("t", 0)
		s.produce("t", 1, "local")
		member := s.v.OpenShareSession("g", "member", nil)
		defer member.Close(ctx, ChannelClosed)
		failed := member.Subscribe(ctx, map[topic.ID]ShareTopic{tp.ID: {tp, map[int32]bool{0: true, 1: true}}},
			func(*topic.Topic) ([]int64, logstore.Condition, error) { return []int64{0, 0}, tp.Exists(), nil })
		s.check(failed[tp.ID])
		expectFetch := func(want string) {
			var parts []int32
			s.promptly("a fetch", func() {
				for _, a := range member.Fetch(ctx, ShareFetch{Records: 10, Bytes: 1 << 20, Wait: 900 * time.Millisecond, Lock: time.Hour}) {
					parts = append(parts, a.Partition)
				}
			})
			if fmt.Sprint(parts) != want {
				s.t.Fatalf("the fetch has messages of the partitions %v, want %s", parts, want)
			}
		}
		s.bucket.Set(buckettest.Hang)
		expectFetch("[1]")
		s.outage(func() { expectFetch("[]") })
		time.Sleep(10 * time.Second)
		expectFetch("[0]")
	})
}

func TestAColdMessageIsCopiedOnceItIsDownloaded(t *testing.T) {
	withBucket(t, func(s coldStand) {
		ctx := s.t.Context()
		s.declare("dead")
		s.declare("rejecting", lettersTo("dead")...)
		s.declare("tail", "x-requeue", "tail")
		h := s.holder("h")
		var rejected, requeuedAt []Lease
		var bodies []string
		for i := range 6 { // together they exceed the cache
			bodies = append(bodies, fmt.Sprint(i, strings.Repeat("x", 60<<10)))
			for name, leases := range map[string]*[]Lease{"rejecting": &rejected, "tail": &requeuedAt} {
				s.publish(name, bodies[i])
				*leases = append(*leases, s.get(name, h).lease)
				s.offload(name, 0)
			}
		}
		s.bucket.Set(buckettest.Hang)
		s.promptly("the settlements", func() {
			s.check(h.Discard(ctx, rejected))
			s.check(h.Requeue(ctx, requeuedAt, Nacked))
			s.check(h.Close(ctx, ChannelClosed))
		})
		s.outage(func() {
			s.sweepFor(3)
			s.expectStored("rejecting", 6)
			s.expectStored("dead", 0)
		})
		s.sweepFor(40)
		s.expectAll("dead", bodies...)
		s.expectAll("rejecting")
		s.expectAll("tail", bodies...)
	})
}

func TestColdCopiesDoNotWaitForASweepEach(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		s.declare("q", lettersTo("dead")...)
		h := s.holder("h")
		var bodies []string
		var leases []Lease
		for i := range 30 {
			bodies = append(bodies, fmt.Sprint(i))
			s.publish("q", bodies[i])
			leases = append(leases, s.get("q", h).lease)
			s.offload("q", 0)
		}
		for i := range leases {
			s.check(h.Discard(s.t.Context(), leases[i:i+1]))
		}
		s.sweepFor(1)
		synctest.Wait()
		s.expectAll("dead", bodies...)
		s.expectAll("q")
	})
}

func TestNoCopyOvertakesThatOfAColdMessage(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		s.declare("rejecting", lettersTo("dead")...)
		s.declare("tail", "x-requeue", "tail")
		h := s.holder("h")
		leases := map[string][]Lease{}
		for _, name := range []string{"rejecting", "tail"} {
			for _, body := range []string{"a", "b", "c"} {
				s.publish(name, body)
				leases[name] = append(leases[name], s.get(name, h).lease)
				if body != "c" {
					s.offload(name, 0)
				}
			}
			sh := s.find(name).Topic().Shards[0]
			_, err := (&finder{patient: true}).find(s.store, sh, 0) // only b is cold now
			s.check(err)
		}
		s.bucket.Set(buckettest.Hang)
		s.check(h.Discard(s.t.Context(), leases["rejecting"]))
		s.check(h.Requeue(s.t.Context(), leases["tail"], Nacked))
		for _, body := range []string{"d", "e"} { // before and after the stall is tried again
			s.publish("rejecting", body)
			s.check(h.Discard(s.t.Context(), []Lease{s.get("rejecting", h).lease}))
			s.sweepFor(1)
		}
		s.bucket.Set(buckettest.None)
		s.sweepFor(80)
		s.expectAll("dead", "a", "b", "c", "d", "e")
		s.expectAll("tail", "a", "b", "c")
	})
}

func TestAStalledDeadLetterKeepsItsQueue(t *testing.T) {
	withBucket(t, func(s coldStand) {
		ctx := s.t.Context()
		s.declare("dead")
		_, err := s.v.Declare(ctx, Declaration{Namespace: "/", Name: "q", Durable: true, AutoDelete: true, Arguments: table(lettersTo("dead")...)})
		s.check(err)
		s.publish("q", "a")
		h, to := s.holder("h"), newSink(0)
		c := s.consume("q", h, to, false)
		lease := s.expectGot(to, "a")[0].lease
		s.offload("q", 0)
		s.bucket.Set(buckettest.Hang)
		s.check(h.Discard(ctx, []Lease{lease}))
		s.check(c.Cancel(ctx))
		if _, err := s.v.Delete(ctx, "/", "q", "", false, true); !errors.As(err, new(*NotEmptyError)) {
			s.t.Errorf("a deletion with if-empty gets %v", err)
		}
		s.bucket.Set(buckettest.None)
		s.sweepFor(80)
		s.expectAll("dead", "a")
		if _, err := s.topics.Find("/", "q"); err == nil {
			s.t.Error("the auto-delete queue stays")
		}
	})
}

func TestOperatorsWorkOnRemoteMessages(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		s.declare("q", lettersTo("dead")...)
		s.declare("other", lettersTo("dead")...)
		for _, body := range []string{"a", "b", "c"} {
			for _, name := range []string{"q", "other"} {
				s.publish(name, body)
				s.rejectAll(name)
			}
			s.offload("dead", 0)
		}
		if got := fmt.Sprint(s.peekAll("dead")); got != "[a a b b c c]" {
			t.Errorf("a peek shows %s", got)
		}
		time.Sleep(2 * time.Minute) // the cache is empty again
		s.expectRedriven("q", 10, Redriven{Moved: 3, OtherOrigin: 3})
		s.expectAll("q", "a", "b", "c")

		s.createRetained("kept")
		s.publish("kept", "again")
		s.expectAll("kept", "again")
		s.offload("kept", 0)
		s.check(s.find("kept").Replay(s.t.Context(), Position{}))
		s.expectAll("kept", "again")
	})
}

func TestALaterByteLimitDownloadsNothing(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("q")
		s.publish("q", "11", "22", "33")
		s.offload("q", 0)
		s.publish("q", "44")
		s.bucket.Set(buckettest.Hang)
		s.setPolicy("max-length-bytes", 10, "overflow", "reject-publish")
		s.promptly("publishing", func() {
			if refused := s.offer("q", "55", "66"); refused != 1 {
				t.Errorf("%d messages were refused, want 1", refused)
			}
		})
		s.bucket.Set(buckettest.None)
		s.setPolicy("max-length-bytes", 8)
		s.expectAll("q", "22", "33", "44", "55")
	})
}

func TestColdMarkersCountUntilTheyAreDownloaded(t *testing.T) {
	withBucket(t, func(s coldStand) {
		sh := s.createAs(topic.ImplicitKafka, "q", 1).Shards[0]
		s.produce("q", 0, "a")
		s.appendMarker(sh)
		s.offload("q", 0)
		s.bucket.Set(buckettest.Hang)
		s.promptly("an adoption", func() { s.declare("q") })
		s.promptly("a count", func() {
			if n := s.ready("q"); n != 2 {
				t.Errorf("%d messages are counted before the download", n)
			}
		})
		s.bucket.Set(buckettest.None)
		for range 2 { // the index and the block
			s.ready("q")
			synctest.Wait()
		}
		if n := s.ready("q"); n != 1 {
			t.Errorf("%d messages are counted after the download", n)
		}
	})
}

func TestADrainWaitsForADownloadButNotForAFailingBucket(t *testing.T) {
	consumers := map[string]func(s coldStand) (*Consumer, *sink){
		"classic": func(s coldStand) (*Consumer, *sink) { return s.addIdle() },
		"stream":  func(s coldStand) (*Consumer, *sink) { return s.addIdle(argStreamOffset, "first") },
		"quorum": func(s coldStand) (*Consumer, *sink) { // a browser
			to := newSink(1)
			to.out = 1
			c, err := s.find("q").Browse(s.t.Context(), to)
			s.check(err)
			s.t.Cleanup(func() { s.check(c.Cancel(context.Background())) })
			return c, to
		},
	}
	for kind, add := range consumers {
		t.Run(kind, func(t *testing.T) {
			withBucket(t, func(s coldStand) {
				s.declare("q", argType, kind)
				s.publish("q", "a", "b")
				s.offload("q", 0)
				s.bucket.Set(buckettest.Fail)
				c, to := add(s)
				to.settled(5)
				if err := c.Drain(s.t.Context()); err != nil && !errors.As(err, new(*logstore.BucketError)) {
					s.t.Fatal(err)
				}
				to.settled(-5)
				s.bucket.Set(buckettest.Hang)
				time.Sleep(2 * time.Second) // the cache forgets the failure
				time.AfterFunc(3*time.Second, func() { s.bucket.Set(buckettest.None) })
				s.expectDrain(c, to, 5, "a", "b")
			})
		})
	}
}

func TestAColdDeadLetterHoldsUpThoseOfNoOtherQueue(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		h := s.holder("h")
		leases := map[string]Lease{}
		for _, name := range []string{"lost", "local", "cached"} {
			s.declare(name, lettersTo("dead")...)
			s.publish(name, name)
			leases[name] = s.get(name, h).lease
		}
		s.offload("lost", 0)
		s.check(s.bucket.Delete(s.t.Context(), s.store.AllObjects()[0].Name))
		s.offload("cached", 0)
		s.check(h.Discard(s.t.Context(), []Lease{leases["lost"], leases["local"]}))
		s.expectAll("dead", "local")
		s.check(h.Discard(s.t.Context(), []Lease{leases["cached"]}))
		s.sweepFor(5)
		s.expectAll("dead", "cached")
		s.expectStored("lost", 1)
	})
}

func TestATransactionThatWaitsForTheBucketLocksNothing(t *testing.T) {
	withBucket(t, func(s coldStand) {
		s.declare("dead")
		s.declare("q", lettersTo("dead")...)
		s.publish("q", "a")
		h, ended := s.holder("h"), make(chan error)
		rejected := []Lease{s.get("q", h).lease}
		s.offload("q", 0)
		s.bucket.Set(buckettest.Hang)
		go func() { ended <- h.Commit(s.t.Context(), nil, rejected, new(publish.WriteBatch)) }()
		synctest.Wait()
		s.promptly("the search for orphans", func() {
			_, err := s.v.heldRecords(s.t.Context())
			s.check(err)
		})
		s.bucket.Set(buckettest.None)
		s.check(<-ended)
		s.expectAll("dead", "a")
	})
}

func TestListingQueuesDownloadsNothing(t *testing.T) {
	withBucket(t, func(s coldStand) {
		plain, marked := s.createAs(topic.ImplicitKafka, "plain", 1), s.createAs(topic.ImplicitKafka, "marked", 1)
		s.declare("marked")
		for _, name := range []string{"plain", "marked"} {
			s.produce(name, 0, "a")
			s.offload(name, 0)
		}
		s.appendMarker(marked.Shards[0])
		for _, listed := range []*topic.Topic{plain, s.find("marked").Topic()} {
			d, err := s.v.Describe(listed)
			if s.check(err); d.Ready == 0 {
				t.Errorf("%s is described as %+v", listed.Name, d)
			}
		}
		synctest.Wait()
		if n := s.store.RemoteStats().Downloads; n > 0 {
			t.Errorf("%d downloads were made", n)
		}
	})
}

func (s coldStand) appendMarker(sh logstore.Shard) {
	b := record.NewBuilder()
	b.SetControl(true)
	b.Append(s.clock.Load(), []byte{0, 0, 0, 1}, make([]byte, 6), nil)
	marker, err := b.Build()
	s.check(err)
	s.commitOps(partition.AppendMarker(s.store, nil, sh, marker)...)
}
