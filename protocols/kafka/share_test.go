package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// withShares runs a test in a bubble, with a broker that has queues.
func withShares(t *testing.T, change func(*Options), f func(*testing.T, *broker)) {
	t.Parallel()
	inBubble(t, func(o *Options) {
		addShares(t, o)
		if change != nil {
			change(o)
		}
	}, f)
}

func addShares(t *testing.T, o *Options) {
	router, err := exchange.Open(context.Background(), exchange.Options{Topics: o.Topics, NewID: func() topic.ID { return topic.ID([]byte(rand.Text())) }})
	must(t, err)
	o.Queues, err = queue.Open(context.Background(), queue.Options{
		Store: o.Store, Topics: o.Topics, Router: router, Node: "n", Now: time.Now, After: time.After, Go: func(f func()) { go f() },
	})
	must(t, err)
	o.Groups, err = group.Open(group.Options{Store: o.Store, Now: time.Now, NewID: rand.Text, Shares: o.Queues})
	must(t, err)
	o.Queues.AttachGroups(o.Groups)
}

// Kafka's types of acknowledgement.
const gap, accept, release, reject, renew = 0, 1, 2, 3, 4

// sharer is a member of a share group that reads one partition.
type sharer struct {
	*rawConn
	group, id string
	topic     *topic.Topic
	partition int32
	epoch     int32
}

func (r *rawConn) sharer(groupName string, t *topic.Topic) *sharer {
	s := &sharer{rawConn: r, group: groupName, id: rand.Text(), topic: t}
	if code := s.beat(group.JoinEpoch); code != codeNone {
		r.t.Fatalf("joining: error %d", code)
	}
	return s
}

func (s *sharer) beat(epoch int32) int16 {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: s.group, MemberID: s.id, MemberEpoch: epoch, SubscribedTopicNames: []string{s.topic.Name}}
	return s.ask(req).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode
}

func (s *sharer) request(records int32) *kmsg.ShareFetchRequest {
	s.epoch++
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &s.group, MemberID: &s.id, ShareSessionEpoch: s.epoch - 1, MaxRecords: records, MaxBytes: 1 << 20, MaxWaitMillis: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: s.topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: s.partition}}}},
	}
}

// reported is an answer as text: its error, or each record's value with its delivery count.
func (s *sharer) reported(r kmsg.Response) string {
	resp := r.(*kmsg.ShareFetchResponse)
	if resp.ErrorCode != codeNone {
		return fmt.Sprint("error ", resp.ErrorCode)
	}
	var words []string
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != codeNone {
			return fmt.Sprint("error ", p.ErrorCode)
		}
		records := recordsOf(s.t, p.Records)
		for _, a := range p.AcquiredRecords {
			for offset := a.FirstOffset; offset <= a.LastOffset; offset, records = offset+1, records[1:] {
				if records[0].offset != offset {
					s.t.Fatalf("offset %d is acquired, and %d is sent", offset, records[0].offset)
				}
				words = append(words, fmt.Sprint(records[0].value, a.DeliveryCount))
			}
		}
	}
	return strings.Join(words, " ")
}

func (s *sharer) gets(records int32, want string) {
	s.t.Helper()
	if got := s.reported(s.ask(s.request(records))); got != want {
		s.t.Fatalf("got %q, want %q", got, want)
	}
}

func (s *sharer) acknowledge(renews bool, parts ...kmsg.ShareAcknowledgeRequestTopicPartition) []kmsg.ShareAcknowledgeResponseTopicPartition {
	s.epoch++
	return s.ask(&kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &s.group, MemberID: &s.id, ShareSessionEpoch: s.epoch - 1, IsRenewAck: renews,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.topic.ID, Partitions: parts}},
	}).(*kmsg.ShareAcknowledgeResponse).Topics[0].Partitions
}

func (s *sharer) acks(want int16, first, last int64, types ...int8) {
	s.t.Helper()
	batches := []ackBatch{{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}}
	got := s.acknowledge(types[0] == renew, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: s.partition, AcknowledgementBatches: batches})[0]
	if got.ErrorCode != want {
		s.t.Fatalf("acknowledging %d to %d: %+v, want error %d", first, last, got, want)
	}
}

// leave closes the connection, and leaves the group.
func (s *sharer) leave() {
	s.beat(group.LeaveEpoch)
	s.conn.Close()
	synctest.Wait()
}

func (r *rawConn) setGroup(name, setting, value string) int16 {
	req := alterRequest(name, changeOf(topic.Set, setting, value))
	req.Resources[0].ResourceType = resourceGroup
	return r.alter(req)
}

// sweep lets time pass, and runs the sweeps of the queues.
func (b *broker) sweep(d time.Duration) {
	time.Sleep(d)
	_, err := b.opts.Queues.Sweep(b.t.Context())
	_, other := b.opts.Queues.NewSettledSweeper(topic.StandardDefaults, time.Hour).Round(b.t.Context())
	_, synced := b.opts.Store.Commit(b.t.Context(), logstore.Txn{})
	must(b.t, err, other, synced)
}

func (b *broker) declare(name string, arguments ...string) *topic.Topic {
	var table message.TableBuilder
	for i := 0; i < len(arguments); i += 2 {
		table.Text(arguments[i], arguments[i+1])
	}
	args, err := table.Table()
	_, refused := b.opts.Queues.Declare(b.t.Context(), queue.Declaration{Namespace: "/", Name: name, Durable: true, Arguments: args})
	t, missing := b.opts.Topics.Find("/", name)
	must(b.t, err, refused, missing)
	return t
}

func (b *broker) live(t *topic.Topic) int64 {
	n, _ := b.opts.Store.Live(t.Shards[0])
	return n
}

func TestShareGroupAcknowledgements(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", nil), b.dial()
		r.mustProduce(tp, "old")
		r.setGroup("g", "share.delivery.count.limit", "3")
		one, two, other := b.dial().sharer("g", tp), b.dial().sharer("g", tp), b.dial().sharer("other", tp)
		one.gets(9, "")
		other.gets(9, "")
		r.mustProduce(tp, "a", "b", "c", "d", "e")
		one.gets(4, "a1 b1 c1 d1")
		two.gets(9, "e1")
		two.acks(codeInvalidRecordState, 4, 5, accept)
		two.acks(codeInvalidRecordState, 5, 1<<63-1, accept)
		two.acks(codeInvalidRequest, 5, 5, accept, accept)
		two.acks(codeInvalidRequest, 5, 5, 9)
		one.acks(codeNone, 1, 3, accept, release, reject)
		one.acks(codeInvalidRecordState, 1, 1, accept)
		two.gets(9, "b2")
		b.sweep(20 * time.Second)
		one.acks(codeNone, 4, 4, renew)
		b.sweep(20 * time.Second)
		two.acks(codeInvalidRecordState, 5, 5, accept)
		two.gets(9, "b3") // a last delivery comes alone
		two.gets(9, "e2")
		two.leave()
		one.gets(9, "e3") // b has reached the limit, and d is renewed
		other.gets(9, "a1 b1 c1 d1 e1")
		if n := b.live(tp); n != 6 {
			t.Errorf("the topic has %d records", n)
		}
	})
}

// Deleted records, aborted ones and the markers of transactions are gaps, which no member acquires.
func TestAShareGroupPassesOverGaps(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", nil), b.dial()
		transact := func(id, value string) (end func(commit bool)) {
			begin := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
			p := r.ask(begin).(*kmsg.InitProducerIDResponse)
			write := produceRequest(12, tp, 0, -1, batchOf(t, func(b *record.Builder) {
				b.SetProducer(p.ProducerID, p.ProducerEpoch, 0)
				b.SetTransactional(true)
			}, value))
			write.TransactionID = &id
			r.ask(write)
			return func(commit bool) {
				r.ask(&kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit})
			}
		}
		s := b.dial().sharer("g", tp)
		s.gets(9, "")
		r.mustProduce(tp, "a", "deleted", "b")
		b.remove(tp, logstore.Range{From: 1, To: 2})
		transact("one", "aborted")(false)
		r.mustProduce(tp, "c")
		end := transact("two", "d")
		s.gets(9, "a1 b1 c1")
		s.acks(codeInvalidRecordState, 1, 1, accept)
		s.acks(codeNone, 0, 0, gap) // a client says so of a record that it did not find in the answer
		s.acks(codeNone, 2, 2, release)
		s.acks(codeNone, 5, 5, accept)
		s.gets(9, "b2")
		end(true)
		s.gets(9, "d1")
		s.acks(codeNone, 2, 2, accept)
		s.acks(codeNone, 6, 6, accept)
		b.sweep(time.Minute)
		s.gets(9, "")
		described := r.ask(&kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}})
		if p := described.(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics[0].Partitions[0]; p.StartOffset != 8 || p.Lag != 0 {
			t.Errorf("the group has not passed the last marker: %+v", p)
		}
	})
}

func TestAShareGroupBeginsWhereItsSettingSays(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", func(s *topic.Spec) { s.Config = map[string]string{"message.timestamp.type": "LogAppendTime"} }), b.dial()
		r.mustProduce(tp, "old")
		time.Sleep(5 * time.Minute)
		r.mustProduce(tp, "new")
		for reset, want := range map[string]string{"latest": "", "earliest": "old1 new1", "by_duration:PT1M": "new1"} {
			r.setGroup(reset, "share.auto.offset.reset", reset)
			b.dial().sharer(reset, tp).gets(9, want)
		}
	})
}

func TestShareSessions(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", func(s *topic.Spec) { s.Partitions = 2 }), b.dial()
		first, second := b.dial().sharer("g", tp), b.dial().sharer("g", tp)
		second.partition = 1
		waiting := second.request(9)
		waiting.MaxWaitMillis = 60_000
		correlation := second.send(waiting)
		synctest.Wait()
		r.mustProduce(tp, "a", "b")
		first.gets(1, "a1")
		r.produce(tp, 1, batchOf(t, nil, "z"))
		if got := second.reported(second.receive(waiting, correlation)); got != "z1" {
			t.Errorf("the member that waits for partition 1 got %q", got)
		}
		first.epoch++
		first.gets(1, "error 123")
		first.epoch = openingEpoch
		first.gets(1, "b1")
		first.epoch = closingEpoch
		first.gets(1, "")
		first.epoch = 1
		first.gets(1, "error 122")
		first.epoch = openingEpoch
		small := first.request(9)
		if small.MaxBytes = 1; first.reported(first.ask(small)) != "a2" {
			t.Error("an answer of 1 byte has not exactly the first record")
		}
		first.gets(9, "b2")
		first.group, first.epoch = "none", openingEpoch
		first.gets(1, "error 69")
		if code := r.beat(joining("g", "jobs")).ErrorCode; code != codeGroupIDNotFound || commitAt5(r, tp, "g") != codeGroupIDNotFound {
			t.Errorf("a consumer joins a share group with error %d", code)
		}
	})
}

// A session's requests may come by several connections, so a fetch that waits can get records of a
// topic that it has not named.
func TestAWaitingShareFetchGetsATopicThatWasAddedMeanwhile(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		jobs, added := b.topic("jobs", nil), b.topic("added", nil)
		first := b.dial().sharer("g", jobs)
		waiting := first.request(9)
		waiting.MaxWaitMillis = 60_000
		correlation := first.send(waiting)
		synctest.Wait()
		second := *first
		second.rawConn, second.topic = b.dial(), added
		second.gets(0, "")
		second.mustProduce(added, "a")
		resp := first.receive(waiting, correlation).(*kmsg.ShareFetchResponse)
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.ShareFetchResponseTopic) bool { return t.TopicID != added.ID })
		if got := first.reported(resp); got != "a1" {
			t.Errorf("got %q", got)
		}
	})
}

func TestShareSessionsAreBounded(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp := b.topic("jobs", nil)
		s := b.dial().sharer("g", tp)
		withPartitions := func(n int) string {
			req := s.request(9)
			for part := 1; part < n; part++ {
				req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(part)})
			}
			return s.reported(s.ask(req))
		}
		s.gets(9, "")
		b.opts.Store.Memory().Measure(0, 1) // the state has no room, whatever the buffers have used
		if few, many := withPartitions(sharePartsFree), withPartitions(sharePartsFree+1); few != "error 3" || many != "error 133" {
			t.Errorf("without memory a few partitions get %q, and many %q", few, many)
		}
		s.epoch = closingEpoch
		if got := withPartitions(sharePartsMax + 1); got != "error 42" {
			t.Errorf("too many partitions get %q", got)
		}
		for s.epoch = openingEpoch; len(s.id) < len(rand.Text())+shareSessionsMax; s.epoch = openingEpoch {
			s.gets(0, "")
			s.id += "x"
		}
		s.gets(0, "error 133")
		s.conn.Close()
		synctest.Wait()
		if sessions, consumers := len(b.server.shares.byKey), b.opts.Store.Count("u/"); sessions+consumers > 0 {
			t.Errorf("%d sessions and %d consumers outlive their connection", sessions, consumers)
		}
	})
}

func TestEachPartitionIsAcknowledgedByItself(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", func(s *topic.Spec) { s.Partitions = 2 }), b.dial()
		s := b.dial().sharer("g", tp)
		s.gets(9, "")
		r.mustProduce(tp, "a", "b", "c")
		s.gets(9, "a1 b1 c1")
		s.acks(codeNone, 1, 1, release)
		s.acks(codeInvalidRecordState, 0, 2, accept)
		s.gets(9, "b2")
		all := []ackBatch{{LastOffset: 2, AcknowledgeTypes: []int8{accept, accept, release}}}
		parts := []kmsg.ShareAcknowledgeRequestTopicPartition{
			{Partition: 1, AcknowledgementBatches: all}, {AcknowledgementBatches: all}, {AcknowledgementBatches: all}, {Partition: 2},
		}
		var codes []int16
		for _, p := range s.acknowledge(false, parts...) {
			codes = append(codes, p.ErrorCode)
		}
		if !slices.Equal(codes, []int16{codeInvalidRecordState, codeNone, codeInvalidRequest, codeUnknownTopicOrPartition}) {
			t.Errorf("the errors are %v", codes)
		}
		s.gets(9, "c2")
	})
}

func TestAGroupThatIsNamedTwiceIsAnsweredOnce(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		r, twice := b.dial(), []string{"g", "g"}
		some := []kmsg.OffsetFetchRequestGroupTopic{{Topic: "jobs", Partitions: []int32{0, 0}}}
		offsets := r.ask(&kmsg.OffsetFetchRequest{Version: 8, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "h", Topics: some}, {Group: "g"}, {Group: "g"}}}).(*kmsg.OffsetFetchResponse)
		answers := []int{
			len(r.ask(&kmsg.DescribeGroupsRequest{Groups: twice}).(*kmsg.DescribeGroupsResponse).Groups),
			len(r.ask(&kmsg.ConsumerGroupDescribeRequest{Groups: twice}).(*kmsg.ConsumerGroupDescribeResponse).Groups),
			len(r.ask(&kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: twice}).(*kmsg.ShareGroupDescribeResponse).Groups),
			len(offsets.Groups[0].Topics[0].Partitions), len(offsets.Groups[1:]),
		}
		if !slices.Equal(answers, []int{1, 1, 1, 1, 1}) {
			t.Errorf("the numbers of answers are %v", answers)
		}
	})
}

func TestShareGroupOffsetsAndSettings(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", nil), b.dial()
		r.mustProduce(tp, "a", "b", "c")
		for setting, value := range map[string]string{"share.auto.offset.reset": "by_duration:PT", "share.record.lock.duration.ms": "5", "none": "1"} {
			if code := r.setGroup("g", setting, value); code != codeInvalidConfig {
				t.Errorf("%s=%s: error %d", setting, value, code)
			}
		}
		r.setGroup("g", "share.auto.offset.reset", "by_duration:P20000DT1H")
		s := b.dial().sharer("g", tp)
		s.gets(9, "a1 b1 c1")
		s.acks(codeNone, 0, 2, accept, release, accept)
		described := r.ask(&kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}})
		if p := described.(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].Topics[0].Partitions[0]; p.StartOffset != 1 || p.Lag != 1 {
			t.Errorf("%+v", p)
		}
		alter := func() int16 {
			parts := []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}}
			req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "jobs", Partitions: parts}}}
			return r.ask(req).(*kmsg.AlterShareGroupOffsetsResponse).ErrorCode
		}
		busy := alter()
		if s.beat(group.LeaveEpoch); busy != codeNonEmptyGroup || alter() != codeNone {
			t.Fatalf("with a member: error %d", busy)
		}
		s.gets(9, "c1")
		if summary, err := b.opts.Groups.Summary("/", "g"); err != nil || summary.Type != group.Share || summary.Offsets[0].Offset != 2 {
			t.Errorf("%+v, %v", summary, err)
		}
		must(t, b.opts.Groups.Delete("/", "g"))
		s.gets(9, "error 69")
		b.sweep(0)
		claims, _ := b.opts.Topics.Find("/", queue.IndexTopic)
		if keys := b.opts.Store.Count("share") + b.opts.Store.Count("q/") + b.opts.Store.Count("u/"); keys != 0 || b.live(claims) != 0 {
			t.Errorf("%d keys and %d index records are left", keys, b.live(claims))
		}
	})
}

func TestTheGroupWithAQueuesNameTakesFromIt(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		dead := b.declare("dead")
		tp := b.declare("jobs", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead", "x-ack-policy", "until-read")
		worker, reader := b.dial().sharer("jobs", tp), b.dial().sharer("reader", tp)
		reader.gets(9, "")
		b.dial().mustProduce(tp, "a", "b", "c")
		worker.gets(9, "a1 b1 c1")
		worker.acks(codeNone, 0, 2, accept, reject, release)
		q, err := b.opts.Queues.Find("/", "jobs", "")
		must(t, err)
		h := b.opts.Queues.NewHolder("amqp", nil)
		var got queue.Delivery
		_, _, err = q.Get(t.Context(), h, false, func(d *queue.Delivery) { got = *d })
		if worker.gets(9, ""); err != nil || got.Offset != 2 || got.Failed != 1 || !got.Redelivered || b.live(dead) != 1 {
			t.Fatalf("AMQP gets %+v, %v; there are %d dead letters", got, err, b.live(dead))
		}
		must(t, h.Close(t.Context(), queue.ChannelClosed))
		worker.gets(9, "c3")
		b.sweep(0)
		reader.gets(9, "a1 b1 c1")
		reader.acks(codeNone, 0, 0, accept)
		if b.sweep(0); b.live(tp) != 2 {
			t.Errorf("%d records are left after both groups accepted the first", b.live(tp))
		}
	})
}

func TestAQueueCountsTheReturnsOfItsShareGroup(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp := b.declare("jobs")
		worker := b.dial().sharer("jobs", tp)
		b.dial().mustProduce(tp, "a")
		worker.setGroup("jobs", "share.record.lock.duration.ms", "30000")
		worker.gets(9, "a1")
		b.sweep(31 * time.Second)
		if got := tp.Returns(); !maps.Equal(got, map[string]int64{"timed_out": 1}) {
			t.Errorf("the returns after the end of a lock are %v", got)
		}
		worker.gets(9, "a2")
		worker.acks(codeNone, 0, 0, release)
		worker.gets(9, "a3")
		worker.leave()
		if got := tp.Returns(); !maps.Equal(got, map[string]int64{"timed_out": 1, "rejected": 1, "connection_lost": 1}) {
			t.Errorf("the returns are %v", got)
		}
		q, err := b.opts.Queues.Find("/", "jobs", "")
		must(t, err)
		var got queue.Delivery
		_, _, err = q.Get(t.Context(), b.opts.Queues.NewHolder("amqp", nil), true, func(d *queue.Delivery) { got = *d })
		if err != nil || got.Failed != 3 {
			t.Errorf("AMQP gets %+v, %v; want 3 failed deliveries", got, err)
		}
	})
}

func TestTakingFromAQueueNeedsTheRightToTake(t *testing.T) {
	withShares(t, withLogins, func(t *testing.T, b *broker) {
		tp := b.declare("jobs")
		b.as("root").mustProduce(tp, "a")
		b.allow(access.KindTopic, "jobs", access.OperationRead)
		b.allow(access.KindGroup, "jobs", access.OperationRead)
		s := b.as("ann").sharer("jobs", tp)
		s.gets(9, "error 29")
		b.allow(access.KindTopic, "jobs", access.OperationDelete)
		s.gets(9, "a1")
		if code := s.setGroup("jobs", "share.delivery.count.limit", "2"); code != codeGroupAuthorizationFailed {
			t.Errorf("changing a setting: error %d", code)
		}
	})
}

// A crash could otherwise lose the group's start, and with it the records that were handed out.
func TestNoMemberGetsRecordsBeforeTheGroupsStartIsDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isSlow atomic.Bool
		written := make(chan struct{})
		b := &broker{t: t, disk: vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && isSlow.Load() {
				<-written
			}
			return nil
		})}
		b.prepare(func(o *Options) { addShares(t, o) })
		b.server = New(b.opts)
		first := failingGroup(b)
		second := b.dial().sharer("g", first.topic)
		isSlow.Store(true)
		for _, s := range []*sharer{first, second} {
			s.send(s.request(1))
			synctest.Wait()
		}
		if taken := b.opts.Queues.Stats().Taken; taken > 0 {
			t.Errorf("%d records were handed out", taken)
		}
		close(written)
		for _, s := range []*sharer{first, second} {
			if got := s.reported(s.receive(s.request(1), s.corr)); len(got) != 2 {
				t.Errorf("a member gets %q", got)
			}
		}
	})
}
