package kafka

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// failingGroup returns a member of the group "g", which reads the records a, b and c of the topic
// "jobs", and has the given pairs of settings.
func failingGroup(b *broker, settings ...string) *sharer {
	b.t.Helper()
	jobs, r := b.topic("jobs", nil), b.dial()
	r.mustProduce(jobs, "a", "b", "c")
	settings = append(settings, "share.auto.offset.reset", "earliest")
	for pair := range slices.Chunk(settings, 2) {
		if code := r.setGroup("g", pair[0], pair[1]); code != codeNone {
			b.t.Fatalf("setting %s: error %d", pair[0], code)
		}
	}
	return r.sharer("g", jobs)
}

func takesLetters(s *topic.Spec) { s.Config = map[string]string{sharefail.TopicEnable: "true"} }

// retry lets time pass, and runs the Retrier.
func (b *broker) retry(d time.Duration) {
	b.t.Helper()
	b.sweep(d)
	_, err := b.opts.Queues.NewRetrier().Round(b.t.Context())
	_, synced := b.opts.Store.Commit(b.t.Context(), logstore.Txn{})
	must(b.t, err, synced)
}

// hasLetters compares the records of a dead-letter topic, each as its value and its headers'
// values.
func (b *broker) hasLetters(name string, want ...string) {
	b.t.Helper()
	t, err := b.opts.Topics.Find("/", name)
	must(b.t, err)
	var got []string
	if b.live(t) > 0 {
		chunk, err := b.opts.Store.Read(t.Shards[0], 0, 1<<20, nil)
		must(b.t, err)
		for _, batch := range chunk.Batches {
			for it := batch.Iter(nil); it.Next(); {
				letter := string(it.Record().Value)
				for _, h := range it.Record().AppendHeaders(nil) {
					letter += fmt.Sprintf(" %s=%s", strings.TrimPrefix(string(h.Key), "__dlq.errors."), h.Value)
				}
				got = append(got, letter)
			}
		}
	}
	if !slices.Equal(got, want) {
		b.t.Fatalf("%s has %q, want %q", name, got, want)
	}
}

func rejectedLetter(value string, offset int) string {
	return fmt.Sprintf("%s topic=jobs partition=0 offset=%d group=g delivery.count=1 message=Offset rejected by client.", value, offset)
}

func (b *broker) hasFailures(s *sharer, retrying, dead, parked int64, obstacle string) {
	b.t.Helper()
	f := b.opts.Queues.ShareFailures(s.topic, s.group)
	if f.Retrying != retrying || f.DeadLettered != dead || f.Parked != parked || !strings.Contains(f.Blocker, obstacle) {
		b.t.Fatalf("the group has %+v, want %d retrying, %d dead and %d parked with %q", f, retrying, dead, parked, obstacle)
	}
}

func (b *broker) hasLag(s *sharer, want int64) {
	b.t.Helper()
	all, err := b.opts.Queues.SharePositions(b.t.Context(), "/", s.group)
	if err != nil || all[s.topic.ID][0].Lag != want {
		b.t.Fatalf("the group is at %v, want a lag of %d: %v", all, want, err)
	}
}

func (b *broker) redrives(s *sharer, limit int64, retries bool, want queue.ShareRedriven) {
	b.t.Helper()
	if got, err := b.opts.Queues.RedriveShare(b.t.Context(), s.topic, s.group, limit, retries); got != want || err != nil {
		b.t.Fatalf("the redrive did %+v, want %+v: %v", got, want, err)
	}
}

func (r *rawConn) setBroker(setting, value string) int16 {
	req := alterRequest("", changeOf(topic.Set, setting, value))
	req.Resources[0].ResourceType = resourceBroker
	return r.alter(req)
}

func TestFailedRecordsReachTheDeadLetterTopic(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		b.topic("dlq.g", takesLetters)
		s := failingGroup(b, sharefail.TopicName, "dlq.g", sharefail.CopyRecord, "true", "share.delivery.count.limit", "2")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, accept, reject, release)
		b.hasLetters("dlq.g", rejectedLetter("b", 1))
		s.gets(3, "c2")
		b.sweep(time.Minute) // the lock expires
		b.hasLetters("dlq.g", rejectedLetter("b", 1),
			"c topic=jobs partition=0 offset=2 group=g delivery.count=2 message=Offset delivery count exceeded the threshold.")
		b.hasFailures(s, 0, 2, 0, "")
		b.hasLag(s, 0)
		if incidents := b.opts.Topics.TakeIncidents(); len(incidents) > 0 {
			t.Errorf("nothing was discarded, but there are the incidents %v", incidents)
		}
	})
}

func TestADeadLetterHasOnlyHeadersUnlessItsRecordIsCopied(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		b.topic("dlq.g", func(s *topic.Spec) {
			takesLetters(s)
			s.Config[topic.ConfigMaxMessageBytes] = "1000"
		})
		s := failingGroup(b, sharefail.TopicName, "dlq.g")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 0, reject)
		s.setGroup("g", sharefail.CopyRecord, "TRUE")
		s.acks(codeNone, 1, 2, reject, accept)
		large := strings.Repeat("x", 1000)
		s.mustProduce(s.topic, large)
		s.gets(1, large+"1")
		s.acks(codeNone, 3, 3, reject)
		b.hasLetters("dlq.g", rejectedLetter("", 0), rejectedLetter("b", 1), rejectedLetter("", 3))
	})
}

func TestARecordWaitsUntilItsDeadLetterCanBeWritten(t *testing.T) {
	enable := func(b *broker, s *sharer, name string) {
		if code := s.alter(alterRequest(name, changeOf(topic.Set, sharefail.TopicEnable, "true"))); code != codeNone {
			b.t.Fatalf("enabling %s: error %d", name, code)
		}
	}
	for _, c := range []struct {
		topic, obstacle string
		before, repair  func(*broker, *sharer)
	}{
		{"dlq.missing", "does not exist", func(*broker, *sharer) {}, func(b *broker, _ *sharer) { b.topic("dlq.missing", takesLetters) }},
		{"dlq.automatic", "does not exist", func(*broker, *sharer) {}, func(_ *broker, s *sharer) { s.setBroker(sharefail.AutoCreate().Name, "true") }},
		{"dlq.closed", sharefail.TopicEnable, func(b *broker, _ *sharer) { b.topic("dlq.closed", nil) }, func(b *broker, s *sharer) { enable(b, s, "dlq.closed") }},
		{"other", `begin with "dlq."`, func(b *broker, _ *sharer) { b.topic("other", takesLetters) }, func(_ *broker, s *sharer) { s.setBroker(sharefail.NamePrefix().Name, "") }},
	} {
		t.Run(c.topic, func(t *testing.T) {
			withShares(t, nil, func(t *testing.T, b *broker) {
				s := failingGroup(b, sharefail.TopicName, c.topic, sharefail.CopyRecord, "true")
				c.before(b, s)
				s.gets(2, "a1 b1")
				s.acks(codeNone, 0, 1, reject)
				b.retry(time.Second)
				s.gets(3, "c1")
				s.acks(codeNone, 2, 2, accept)
				b.hasFailures(s, 0, 0, 2, c.obstacle)
				b.hasLag(s, 2)
				c.repair(b, s)
				b.retry(time.Second)
				b.retry(time.Second)
				b.hasLetters(c.topic, rejectedLetter("a", 0), rejectedLetter("b", 1))
				b.hasFailures(s, 0, 2, 0, "")
				b.hasLag(s, 0)
				s.gets(3, "")
			})
		})
	}
}

func TestAFullDeadLetterQueueTakesWhatFits(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		var table message.TableBuilder
		table.Text("x-overflow", "reject-publish")
		table.Int64("x-max-length", 1)
		args, err := table.Table()
		_, refused := b.opts.Queues.Declare(t.Context(), queue.Declaration{Namespace: "/", Name: "dlq.g", Durable: true, Arguments: args})
		must(t, err, refused)
		s := failingGroup(b, sharefail.TopicName, "dlq.g", sharefail.CopyRecord, "true")
		s.alter(alterRequest("dlq.g", changeOf(topic.Set, sharefail.TopicEnable, "true")))
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, reject)
		for i, value := range []string{"a", "b", "c"} {
			b.retry(time.Second)
			b.hasFailures(s, 0, int64(i+1), int64(2-i), map[bool]string{true: "is full"}[i < 2])
			full, _ := b.opts.Topics.Find("/", "dlq.g")
			worker := b.dial().sharer("dlq.g", full)
			worker.gets(3, value+"1")
			worker.acks(codeNone, int64(i), int64(i), accept)
			worker.leave()
		}
	})
}

func TestParkedRecordsAreDiscardedWithTheSetting(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		s := failingGroup(b, sharefail.TopicName, "dlq.missing")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, reject)
		s.setGroup("g", sharefail.TopicName, "")
		b.retry(time.Second)
		b.hasFailures(s, 0, 0, 0, "")
		b.hasLag(s, 0)
		if in := b.opts.Topics.TakeIncidents(); len(in) != 1 || in[0].Kind != topic.IncidentShareGaveUp || in[0].Count != 3 {
			t.Errorf("the incidents are %v", in)
		}
	})
}

func TestARetryWaitsLongerAfterEachFailure(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		s := failingGroup(b, sharefail.RetryMin, "2000", sharefail.RetryMax, "5000")
		s.gets(1, "a1")
		for i, wait := range []time.Duration{2 * time.Second, 4 * time.Second, 5 * time.Second} {
			s.acks(codeNone, 0, 0, release)
			if i == 0 {
				s.gets(3, "b1 c1") // the other records keep flowing
				s.acks(codeNone, 1, 2, accept)
			}
			b.retry(wait - 300*time.Millisecond)
			s.gets(1, "")
			b.hasFailures(s, 1, 0, 0, "")
			b.hasLag(s, 1)
			b.retry(300 * time.Millisecond)
			s.gets(1, fmt.Sprint("a", i+2))
		}
	})
}

func TestAResetKeepsTheWaitingRecordsOfOtherPartitions(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		s := failingGroup(b, sharefail.RetryMin, "60000", sharefail.TopicName, "dlq.missing")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, release, accept, reject)
		s.leave()
		must(t, b.opts.Queues.ResetShare(t.Context(), b.opts.Groups, s.topic, "g", nil))
		b.dial().sharer("g", s.topic).gets(3, "a2 c2")
	})
}

func TestARedriveReachesOnlyItsGroup(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		b.topic("dlq.g", takesLetters)
		s := failingGroup(b, sharefail.TopicName, "dlq.g", sharefail.RetryMin, "600000")
		other := b.dial().sharer("other", s.topic)
		other.gets(3, "")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, reject, reject, release)
		b.redrives(s, 1, false, queue.ShareRedriven{Redriven: 1})
		s.gets(3, "a1")
		b.redrives(s, math.MaxInt64, false, queue.ShareRedriven{Redriven: 1})
		s.gets(3, "b1")
		b.redrives(s, math.MaxInt64, true, queue.ShareRedriven{Redriven: 1})
		s.gets(3, "c2")
		b.redrives(s, math.MaxInt64, true, queue.ShareRedriven{})
		other.gets(3, "")

		// Records that the topic has lost leave the list, in a redrive or in a sweep.
		s.acks(codeNone, 0, 2, reject)
		trim := func(before int64) {
			_, err := b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(s.topic.Shards[0], before)}})
			must(t, err)
		}
		trim(1)
		b.sweep(time.Minute)
		b.hasFailures(s, 0, 2, 0, "")
		trim(2)
		b.redrives(s, math.MaxInt64, false, queue.ShareRedriven{Redriven: 1, Gone: 1})

		must(t, b.opts.Topics.Delete(t.Context(), s.topic))
		b.retry(time.Minute)
		if n := b.opts.Store.Count("share-dead/") + b.opts.Store.Count("retry/"); n > 0 {
			t.Errorf("%d shards outlive their topic", n)
		}
	})
}

func TestADeadLetterKeepsTheHeadersOfItsRecord(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		b.topic("dlq.g", takesLetters)
		s := failingGroup(b, sharefail.TopicName, "dlq.g", sharefail.CopyRecord, "true")
		var headers []record.RecordHeader
		for _, name := range []string{"tenant", message.ReservedHeader, "__dlq.errors.group", message.HeaderTTL, "content-type"} {
			headers = append(headers, record.RecordHeader{Key: []byte(name), Value: []byte("9999999")})
		}
		s.ask(produceRequest(12, s.topic, 0, -1, batchOf(t, func(b *record.Builder) { b.Append(time.Now().UnixMilli(), nil, []byte("d"), headers) })))
		urgent := message.Published{RoutingKey: []byte("jobs"), Properties: []byte{byte(message.FlagPriority >> 8), 0, 7}, Body: []byte("e")}
		s.ask(produceRequest(12, s.topic, 0, -1, batchOf(t, func(b *record.Builder) {
			must(t, new(message.Converter).AppendAMQP(b, time.Now().UnixMilli(), &urgent))
		})))
		s.gets(9, "a1 b1 c1 d1 e1")
		s.acks(codeNone, 3, 4, reject)
		b.hasLetters("dlq.g", rejectedLetter("d", 3)+" tenant=9999999 content-type=9999999", rejectedLetter("e", 4)+" x-priority=7")
	})
}

func TestAParkedRecordKeepsOnlyItself(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs, r := b.declare("jobs", "x-ack-policy", "until-read"), b.dial()
		r.setGroup("audit", sharefail.TopicName, "dlq.g")
		r.setGroup("audit", sharefail.CopyRecord, "true")
		worker, reader := b.dial().sharer("jobs", jobs), b.dial().sharer("audit", jobs)
		reader.gets(9, "")
		r.mustProduce(jobs, "parked", "a", "held", "b", "unread")
		worker.gets(9, "parked1 a1 held1 b1 unread1")
		worker.acks(codeNone, 0, 4, accept)
		reader.gets(4, "parked1 a1 held1 b1")
		reader.acks(codeNone, 0, 1, reject, accept)
		reader.acks(codeNone, 3, 3, accept)
		kept, err := queue.HoldingsOf(b.opts.Queues).Of(t.Context(), jobs)
		g, other := b.opts.Groups.Summary("/", "audit")
		must(t, err, other)
		if b.sweep(0); b.live(jobs) != 3 || len(kept) != 1 || kept[0].Records != 3 || g.Lags[g.Offsets[0].TopicPartition] != 3 {
			t.Fatalf("%d records are left, the group keeps %+v and lags by %v", b.live(jobs), kept, g.Lags)
		}
		b.topic("dlq.g", takesLetters)
		b.retry(10 * time.Second)
		b.hasLetters("dlq.g", strings.Replace(rejectedLetter("parked", 0), "group=g", "group=audit", 1))
	})
}

func TestDeadLetterSettingsAreChecked(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		r := b.dial()
		for _, bad := range [][2]string{{sharefail.TopicName, "__x"}, {sharefail.CopyRecord, "yes"}, {sharefail.RetryMin, "-1"}, {sharefail.RetryMax, "soon"}} {
			if code := r.setGroup("g", bad[0], bad[1]); code != codeInvalidConfig {
				t.Errorf("%s=%s: error %d", bad[0], bad[1], code)
			}
		}
		if code := r.setBroker(sharefail.AutoCreate().Name, "yes"); code != codeInvalidRequest {
			t.Errorf("a broker setting that is no boolean: error %d", code)
		}
	})
}

func TestNamingADeadLetterTopicNeedsTheRightToWrite(t *testing.T) {
	withShares(t, withLogins, func(t *testing.T, b *broker) {
		b.topic("dlq.g", takesLetters)
		b.allow(access.KindGroup, "g", access.OperationAll)
		ann := b.as("ann")
		sets := func(setting, value string, want int16) {
			t.Helper()
			if code := ann.setGroup("g", setting, value); code != want {
				t.Errorf("%s=%s: error %d, want %d", setting, value, code, want)
			}
		}
		sets(sharefail.TopicName, "dlq.g", codeTopicAuthorizationFailed)
		sets(sharefail.TopicName, " dlq.g", codeTopicAuthorizationFailed)
		sets(sharefail.TopicName, "dlq.absent", codeTopicAuthorizationFailed)
		b.as("root").setGroup("g", sharefail.TopicName, "dlq.g")
		sets(sharefail.CopyRecord, "true", codeTopicAuthorizationFailed)
		sets(sharefail.RetryMin, "100", codeNone)
		b.allow(access.KindTopic, "dlq.g", access.OperationWrite)
		sets(sharefail.CopyRecord, "true", codeNone)
		sets(sharefail.TopicName, "dlq.g", codeNone)
	})
}

func TestCopyingDeadLettersNeedsTheRightToReadThem(t *testing.T) {
	withShares(t, withLogins, func(t *testing.T, b *broker) {
		b.topic("dlq.g", takesLetters)
		b.allow(access.KindGroup, "g", access.OperationAll)
		b.allow(access.KindTopic, "dlq.g", access.OperationAll)
		jobs, root, ann := b.topic("jobs", nil), b.as("root"), b.as("ann")
		root.mustProduce(jobs, "a")
		root.setGroup("g", "share.auto.offset.reset", "earliest")
		root.sharer("g", jobs).gets(1, "a1")
		got := []int16{ann.setGroup("g", sharefail.TopicName, "dlq.g"), ann.setGroup("g", sharefail.CopyRecord, "true")}
		root.setGroup("g", sharefail.CopyRecord, "true")
		got = append(got, ann.setGroup("g", sharefail.TopicName, "dlq.g"))
		b.allow(access.KindTopic, "jobs", access.OperationRead)
		got = append(got, ann.setGroup("g", sharefail.TopicName, "dlq.g"))
		if want := []int16{codeNone, codeTopicAuthorizationFailed, codeTopicAuthorizationFailed, codeNone}; !slices.Equal(got, want) {
			t.Errorf("the errors are %v, want %v", got, want)
		}
	})
}

func TestARecordThatIsDeletedBeforeItsRetryIsReported(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		s := failingGroup(b, sharefail.RetryMin, "1000")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, release)
		_, err := b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(s.topic.Shards[0], 2)}})
		must(t, err)
		b.retry(2 * time.Second)
		s.gets(3, "c2")
		if got := b.opts.Topics.TakeIncidents(); len(got) != 1 || got[0].Kind != topic.IncidentOvertaken || got[0].Count != 2 {
			t.Errorf("the incidents are %+v, want two missed records", got)
		}
	})
}

func TestARejectedRecordIsParkedWhileTheDiskIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		b := &broker{t: t, disk: disk}
		b.prepare(func(o *Options) { addShares(t, o) })
		b.server = New(b.opts)
		b.topic("dlq.g", takesLetters)
		s := failingGroup(b, sharefail.TopicName, "dlq.g", sharefail.CopyRecord, "true")
		s.gets(3, "a1 b1 c1")
		s.acks(codeNone, 0, 2, accept)
		large := strings.Repeat("x", 900<<10)
		s.mustProduce(s.topic, large)
		s.gets(1, large+"1")
		disk.SetCapacity(64 << 20)
		for filler := b.topic("filler", nil); s.produce(filler, 0, batchOf(t, nil, large)).ErrorCode == codeNone; {
		}
		s.acks(codeNone, 3, 3, reject)
		b.retry(time.Second)
		b.hasFailures(s, 0, 0, 1, "")
		disk.SetCapacity(1 << 30)
		b.retry(time.Minute)
		b.hasLetters("dlq.g", rejectedLetter(large, 3))
	})
}

func TestTheSettingsForFailuresWaitForOlderMembers(t *testing.T) {
	t.Parallel()
	nd := startCluster(t, 1).nodes[0]
	nd.topic("dlq.g", nil)
	r := nd.dial()
	for _, want := range []int16{codeInvalidConfig, codeNone} {
		nd.seat.HasOlder.Store(want != codeNone)
		got := []int16{
			r.alter(alterRequest("dlq.g", changeOf(topic.Set, sharefail.TopicEnable, "true"))),
			r.setBroker(sharefail.AutoCreate().Name, "true"),
		}
		for name, value := range map[string]string{sharefail.TopicName: "dlq.g", sharefail.CopyRecord: "true", sharefail.RetryMin: "1", sharefail.RetryMax: "1"} {
			got = append(got, code(nd.opts.Groups.CheckSettings("/", "g", []topic.Change{{Op: topic.Set, Name: name, Value: value}})))
		}
		if slices.ContainsFunc(got, func(code int16) bool { return code != want }) {
			t.Errorf("the errors are %v, want %d", got, want)
		}
	}
}

func TestTheLastBrokersDeadLetterPrefixAppliesToAll(t *testing.T) {
	t.Parallel()
	nodes, prefix := startCluster(t, 2).nodes, sharefail.NamePrefix()
	for _, i := range []int{1, 0} {
		req := alterRequest(nodes[i].server.brokerName(), changeOf(topic.Set, prefix.Name, fmt.Sprint(i)))
		req.Resources[0].ResourceType = resourceBroker
		if code, got := nodes[i].dial().alter(req), prefix.Value(nodes[i].opts.Store); code != codeNone || got != fmt.Sprint(i) {
			t.Errorf("after a change at node %d, the error is %d and the prefix %q", i, code, got)
		}
	}
}
