package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func keepingAnHour(o *Options) { o.Undelivered = Keeping{Time: time.Hour, Bytes: 1 << 30} }

// expectKept checks the ready messages of __undelivered, each as "body reason from>to".
func (s *stand) expectKept(want ...string) {
	s.t.Helper()
	s.check(commitDurable(s.store))
	var got []string
	if q, err := s.v.Find("/", topic.UndeliveredName, ""); !isUnknown(err) {
		s.check(err)
		s.check(q.Peek(s.t.Context(), Position{Partition: AllPartitions}, func(d *Delivery) bool {
			u := message.UndeliveredOf(d.Record)
			got = append(got, fmt.Sprintf("%s %s %s>%s", d.Record.Value, u.Reason, u.From, u.To))
			return true
		}))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("kept are %.60q, want %.60q", got, want)
	}
}

func (s *stand) redriveKept(which Letters, want Redriven) {
	s.t.Helper()
	which.Limit = never
	if got, err := s.find(topic.UndeliveredName).RedriveLetters(s.t.Context(), which); got != want || err != nil {
		s.t.Fatalf("redrive: %+v, %v; want %+v", got, err, want)
	}
}

// ended returns how many messages of all topics have ended with an outcome.
func (s *stand) ended(how topic.EndOutcome) (n int64) {
	for _, e := range s.topics.Ends() {
		if e.Outcome == how {
			n += e.Messages
		}
	}
	return n
}

func (s *stand) fanOut(name string, queues ...string) {
	s.t.Helper()
	s.check(s.v.router.Declare(s.t.Context(), exchange.Declaration{Namespace: "/", Name: name, Type: exchange.Fanout, Durable: true}))
	for _, q := range queues {
		s.check(s.v.router.Bind(s.t.Context(), exchange.Binding{Namespace: "/", Source: name, Destination: q}))
	}
}

func (s *stand) declareFull(name string, args ...any) {
	s.t.Helper()
	s.declare(name, append([]any{"x-max-length", 1, "x-overflow", "reject-publish"}, args...)...)
	s.publish(name, "filler")
}

func (s *stand) sweepUndelivered() {
	s.t.Helper()
	s.check(commitDurable(s.store))
	_, err := s.v.SweepUndelivered(s.t.Context())
	s.check(err)
}

func TestADeadLetterWithoutATargetIsKeptUntilItHasOne(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.publish("q", "a")
	s.rejectAll("q")
	s.redriveKept(Letters{}, Redriven{OriginGone: 1})
	s.fanOut("dlx")
	s.publish("q", "b")
	s.rejectAll("q")
	s.expectKept("a unroutable q>dlx", "b unroutable q>dlx")
	s.redriveKept(Letters{}, Redriven{OriginGone: 2})

	s.declare("dead")
	s.declareFull("full")
	s.fanOut("dlx", "dead", "full")
	s.redriveKept(Letters{}, Redriven{OriginFull: 2}) // "dead" would get them again with the next redrive
	s.expectAll("dead")
	s.expectAll("full", "filler")
	s.redriveKept(Letters{Origin: "other"}, Redriven{OtherOrigin: 2})
	s.redriveKept(Letters{Origin: "q", Reason: "unroutable"}, Redriven{Moved: 1, OriginFull: 1})
	s.expectKept("b unroutable q>dlx")
	s.check(s.find("dead").Peek(t.Context(), Position{}, func(d *Delivery) bool {
		if u := message.UndeliveredOf(d.Record); u != (message.Undelivered{}) {
			t.Errorf("the redriven letter still has %+v", u)
		}
		return true
	}))
	s.expectRedriven("q", 1, Redriven{Moved: 1}) // it is a dead letter like any other
	s.expectAll("q", "a")
	if kept, lost := s.ended(topic.Kept), s.ended(topic.Lost); kept != 2 || lost != 0 {
		t.Errorf("%d are counted as kept and %d as lost", kept, lost)
	}
	if counts := s.v.DeathCounts(); slices.ContainsFunc(counts, func(c DeathCount) bool { return c.Dropped > 0 }) {
		t.Errorf("kept messages are counted as dropped: %+v", counts)
	}
}

func TestARedriveFollowsAPolicyThatWasMended(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("q")
	s.declare("dead")
	s.fanOut("dlx", "dead")
	s.setPolicy("dead-letter-exchange", "dxl")
	s.publish("q", "a")
	s.rejectAll("q")
	s.setPolicy("dead-letter-exchange", "dlx")
	s.redriveKept(Letters{}, Redriven{Moved: 1})
	s.expectAll("dead", "a")
}

func TestALetterIsKeptOnlyForTheTargetsThatMissedIt(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.declare("open")
	s.declareFull("full")
	s.declareFull("private", "x-undelivered", "drop")
	s.fanOut("dlx", "open", "full", "private")
	s.publish("q", "a")
	s.rejectAll("q")
	s.expectKept("a target_full q>full")
	s.expectAll("full", "filler")
	s.redriveKept(Letters{}, Redriven{Moved: 1})
	s.expectAll("open", "a")
	s.expectAll("full", "a")
	s.expectAll("private", "filler")
}

func TestOnlyWhatNobodyAskedToLoseIsKept(t *testing.T) {
	t.Parallel()
	quorum := []any{argType, "quorum"}
	for name, c := range map[string]struct {
		args    []any
		rejects bool
		want    []string
	}{
		"the default delivery limit":  {quorum, false, []string{"a delivery_limit q>q"}},
		"a chosen delivery limit":     {append(quorum, argDeliveryLimit, quorumDeliveryLimit), false, nil},
		"the default limit, and drop": {append(quorum, "x-undelivered", "drop"), false, nil},
		"a reject":                    {quorum, true, nil},
		"no target, and drop":         {lettersTo("absent", "x-undelivered", "drop"), true, nil},
		"no target, at least once":    {lettersTo("absent", "x-dead-letter-strategy", "at-least-once"), true, nil},
		"the queue itself as target":  {lettersTo(topic.UndeliveredName), true, []string{"a unroutable q>"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStand(t, keepingAnHour)
			s.declare("q", c.args...)
			s.publish("q", "a")
			if c.rejects {
				s.rejectAll("q")
			}
			for s.ready("q") > 0 {
				h := s.holder("failing")
				s.holdAll("q", h)
				s.check(h.Close(t.Context(), ChannelClosed))
			}
			s.expectKept(c.want...)
			if lost := s.ended(topic.Lost); lost > 0 {
				t.Errorf("%d are counted as lost", lost)
			}
		})
	}
}

func TestARefusedMessageIsKeptIfItsPublisherIsNotTold(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("dead")
	s.declareFull("full")
	s.declare("passing", lettersTo("dead", "x-max-length", 0, "x-overflow", "reject-publish-dlx")...)
	g, to := publish.WriteBatch{Log: s.store, Gate: s.v}, []*topic.Topic{s.find("full").t, s.find("passing").t}
	for _, body := range []string{"untold", "told"} {
		g.Keeps = body == "untold"
		s.check(g.Add(to, &message.Published{Body: []byte(body)}, s.clock.Load()))
	}
	conflict := logstore.Txn{If: []logstore.Condition{logstore.KeyIs("absent", []byte("x"))}}
	if g.Commit(t.Context(), s.store, conflict) == nil {
		t.Fatal("the condition has held")
	}
	s.expectKept()
	s.expectAll("dead")
	s.check(g.Commit(t.Context(), s.store, logstore.Txn{}))
	s.expectKept("untold full full>full")
	s.expectAll("dead", "untold", "told")
}

func TestPurgingOrDeletingAQueueDropsWhatWasKeptFromIt(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	die := func(queue, body string) {
		s.declare(queue, "x-dead-letter-exchange", "dlx")
		s.publish(queue, body)
		s.rejectAll(queue)
	}
	for _, queue := range []string{"purged", "stays", "deleted"} {
		die(queue, "old")
	}
	_, err := s.v.Purge(t.Context(), "/", "purged", "")
	s.check(err)
	s.expectKept("old unroutable stays>dlx", "old unroutable deleted>dlx")
	_, err = s.v.Delete(t.Context(), "/", "deleted", "", false, false)
	s.check(err)
	die("deleted", "new")
	s.sweepUndelivered()
	s.expectKept("old unroutable stays>dlx", "new unroutable deleted>dlx")
	for _, queue := range []string{topic.UndeliveredName, "stays", "deleted"} {
		_, err = s.v.Delete(t.Context(), "/", queue, "", false, false)
		s.check(err)
	}
	s.sweepUndelivered()
	if n := s.store.Count(keptFromPrefix) + s.store.Count(undeliveredPrefix); n > 0 {
		t.Errorf("%d keys are left", n)
	}
	die("again", "a")
	s.expectKept("a unroutable again>dlx")
}

func TestTheOldestUndeliveredMessagesGiveWay(t *testing.T) {
	t.Parallel()
	s := newStand(t, func(o *Options) { o.Undelivered = Keeping{Time: time.Hour, Bytes: 35_000} })
	s.declare("q", "x-dead-letter-exchange", "dlx")
	var kept []string
	for _, deadLetter := range "abcde" {
		body := strings.Repeat(string(deadLetter), 10_000)
		s.publish("q", body)
		s.rejectAll("q")
		kept = append(kept, body+" unroutable q>dlx")
		s.clock.Add(time.Minute.Milliseconds())
	}
	s.sweepUndelivered()
	s.expectKept(kept[2:]...)
	s.clock.Add((58*time.Minute + 30*time.Second).Milliseconds())
	s.sweepUndelivered()
	s.expectKept(kept[4:]...)
	want := []topic.EndCount{{Reason: topic.EndExpired, Outcome: topic.Dropped, Messages: 2}, {Reason: topic.EndMaxLength, Outcome: topic.Lost, Messages: 2}}
	if got := s.find(topic.UndeliveredName).t.Ends(); !slices.Equal(got, want) {
		t.Errorf("the ends are %v, want %v", got, want)
	}
}

func TestTheFullestVhostLosesFirst(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sizes []int64
		want  int64
	}{{[]int64{30, 70}, never}, {[]int64{500}, 100}, {[]int64{500, 10, 20}, 70}, {[]int64{500, 10, 60}, 45}, {nil, never}} {
		if got := fairShare(c.sizes, 100); got != c.want {
			t.Errorf("%v are cut to %d, want %d", c.sizes, got, c.want)
		}
	}
}

func TestATopicFromAnEarlierReleaseKeepsTheName(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	spec := topic.Spec{Namespace: "/", Name: topic.UndeliveredName, Partitions: 1}
	if _, err := s.topics.Create(t.Context(), spec); !errors.As(err, new(*topic.NameError)) {
		t.Fatalf("a client takes the name: %v", err)
	}
	spec.Internal = true // it stands for such a topic
	earlier, err := s.topics.Create(t.Context(), spec)
	s.check(err)
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.publish("q", "a")
	s.rejectAll("q")
	if stored, _ := s.store.Live(earlier.Shards[0]); stored > 0 || s.ended(topic.Lost) != 1 {
		t.Errorf("the topic has got %d messages, and %d are counted as lost", stored, s.ended(topic.Lost))
	}
}

func TestAConsumerMayDeclareTheQueueBeforeItsFirstMessage(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare(topic.UndeliveredName)
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.publish("q", "a")
	s.rejectAll("q")
	s.expectKept("a unroutable q>dlx")
}

func TestAQueueThatGoesByItselfLeavesWhatWasKept(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("timer", "x-dead-letter-exchange", "dlx", argMessageTTL, 1000, argExpires, 5000)
	s.publish("timer", "a")
	expirer := s.v.NewExpirer()
	for range 4 {
		s.expireAfter(expirer, 5000)
	}
	s.expectQueue("timer", false)
	s.sweepUndelivered()
	s.expectKept("a unroutable timer>dlx")
}

func TestDelayedMessagesAreKeptForManyFullQueues(t *testing.T) {
	t.Parallel()
	const queues, messages = 24, 60 // their copies exceed one transaction
	s := newStand(t, keepingAnHour)
	for _, name := range []string{"later", "private"} {
		s.check(s.v.router.Declare(t.Context(), exchange.Declaration{
			Namespace: "/", Name: name, Type: exchange.Delayed, Durable: true, Arguments: table("x-delayed-type", "fanout"),
		}))
	}
	s.put(policyOf("p", "^private$", "undelivered", "drop"))
	for i := range queues {
		s.declareFull(fmt.Sprint("full", i))
		s.check(s.v.router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "later", Destination: fmt.Sprint("full", i)}))
	}
	properties, err := (&message.Properties{Flags: message.FlagHeaders, Headers: table("x-delay", 10)}).AppendTo(nil)
	s.check(err)
	var g publish.WriteBatch
	for _, name := range append(slices.Repeat([]string{"later"}, messages), "private") {
		var to exchange.Route
		s.check(s.v.router.Route("/", &message.Published{Exchange: []byte(name), Properties: properties, Body: make([]byte, 50<<10)}, &to))
		s.check(g.Add(to.Queues, &to.Message, s.clock.Load()))
	}
	s.check(g.Commit(t.Context(), s.store, logstore.Txn{}))
	s.check(s.v.router.Delete(t.Context(), "/", "private", false))
	s.clock.Add(1000)
	s.check(delay.NewScheduler(delay.Options{Topics: s.topics, Router: s.v.router, Now: s.now, After: time.After, Logger: seed.Logger(t.Errorf)}).Release(t.Context()))
	if kept, lost := s.ended(topic.Kept), s.ended(topic.Lost); kept != queues*messages || lost > 0 {
		t.Errorf("%d are kept and %d lost, want %d and none", kept, lost, queues*messages)
	}
}

func TestNothingWaitsForRoomToKeepAMessage(t *testing.T) {
	t.Parallel()
	for _, dies := range []string{"rejected", "expired"} {
		t.Run(dies, func(t *testing.T) {
			t.Parallel()
			const segment = 256 << 10
			disk := vfs.NewMem()
			s := newStandOn(t, logstore.Options{FS: disk, SegmentBytes: segment}, keepingAnHour)
			s.declare("q", "x-dead-letter-exchange", "dlx", argMessageTTL, 60_000)
			s.declare("filler")
			s.publish("q", "small")
			s.rejectAll("q")
			s.publish("q", strings.Repeat("x", segment/2))
			disk.SetCapacity(disk.Used() + 8*segment)
			g := publish.WriteBatch{}
			s.check(g.Add([]*topic.Topic{s.find("filler").t}, &message.Published{Body: make([]byte, 8<<10)}, 1))
			err := error(nil)
			for err == nil {
				err = g.Commit(t.Context(), s.store, logstore.Txn{})
			}
			if !isDiskFull(err) {
				t.Fatal(err)
			}
			if dies == "rejected" {
				s.rejectAll("q")
			} else {
				s.clock.Add(60_000)
				s.expectAll("q")
			}
			if lost, stored := s.ended(topic.Lost), s.stored("q"); lost != 1 || stored != 0 {
				t.Errorf("%d are counted as lost, and the queue still has %d", lost, stored)
			}
			s.expectKept("small unroutable q>dlx")
		})
	}
}

func TestAnArgumentIsMendedWithoutLosingWhatWasKept(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("q", "x-dead-letter-exchange", "dxl")
	s.publish("q", "a")
	s.rejectAll("q")
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, true)
	s.check(err)
	s.sweepUndelivered()
	s.declare("q", "x-dead-letter-exchange", "dlx", argExpires, 60_000)
	s.declare("dead")
	s.fanOut("dlx", "dead")
	s.redriveKept(Letters{}, Redriven{Moved: 1})
	s.expectAll("dead", "a")
	_, err = s.v.Delete(t.Context(), "/", "q", "", false, true) // two reasons spare its key
	s.check(err)
	s.expectQueue("q", false)
}

func TestALaterPurgeDropsAKeptMessageThatWasHeld(t *testing.T) {
	t.Parallel()
	s := newStand(t, keepingAnHour)
	s.declare("q", "x-dead-letter-exchange", "dlx")
	s.publish("q", "a")
	s.rejectAll("q")
	h := s.holder("reader")
	s.holdAll(topic.UndeliveredName, h)
	_, err := s.v.Purge(t.Context(), "/", "q", "")
	s.check(err)
	s.check(h.Close(t.Context(), ChannelClosed))
	s.expectKept("a unroutable q>dlx")
	_, err = s.v.Purge(t.Context(), "/", "q", "")
	s.check(err)
	s.expectKept()
}
