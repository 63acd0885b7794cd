package kafka

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func implicitly(s *topic.Spec) { s.Implicit = topic.ImplicitKafka }

func TestAnAdoptionKeepsAShareGroupsProgress(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", implicitly), b.dial()
		r.mustProduce(tp, "skipped")
		s := b.dial().sharer("jobs", tp)
		s.gets(9, "")
		r.mustProduce(tp, "accepted", "released", "rejected", "held", "waiting")
		s.gets(4, "accepted1 released1 rejected1 held1")
		s.acks(codeNone, 1, 3, accept, release, reject)
		b.declare("jobs")
		s.acks(codeInvalidRecordState, 4, 4, accept)
		s.drains("held2 released2 skipped1 waiting1")
		if b.sweep(0); b.live(tp) != 4 || b.opts.Store.Count("share") != 0 {
			t.Errorf("%d records and %d keys of the share are left", b.live(tp), b.opts.Store.Count("share"))
		}
	})
}

func TestAnAcceptDuringAnAdoptionCountsOrFails(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		const records = 200
		tp, r := b.topic("jobs", implicitly), b.dial()
		s := b.dial().sharer("jobs", tp)
		s.gets(9, "")
		r.mustProduce(tp, slices.Repeat([]string{"a"}, records)...)
		s.gets(records, strings.TrimSpace(strings.Repeat("a1 ", records)))
		var adoption sync.WaitGroup
		var refused int64
		for offset := range int64(records) {
			if offset == 10 {
				adoption.Go(func() { b.declare("jobs") })
			}
			batches := []ackBatch{{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{accept}}}
			if s.acknowledge(false, kmsg.ShareAcknowledgeRequestTopicPartition{AcknowledgementBatches: batches})[0].ErrorCode != codeNone {
				refused++
			}
		}
		adoption.Wait()
		status, err := b.opts.Queues.Declare(t.Context(), queue.Declaration{Namespace: "/", Name: "jobs", Passive: true})
		if err != nil || status.Ready > refused {
			t.Errorf("%d accepts were refused, and %d messages are ready again (%v)", refused, status.Ready, err)
		}
	})
}

func TestAnAdoptionKeepsWhatAMQPHasTaken(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", implicitly), b.dial()
		r.mustProduce(tp, "taken", "a", "b")
		s := b.dial().sharer("jobs", tp)
		s.gets(9, "")
		q, err := b.opts.Queues.Find("/", "jobs", "")
		must(t, err)
		_, _, err = q.Get(t.Context(), b.opts.Queues.NewHolder("amqp", nil), true, func(*queue.Delivery) {})
		must(t, err)
		b.declare("jobs")
		s.gets(9, "a1 b1")
	})
}

func TestTheTTLOfAdoptedRecordsDoesNotCountFromTheirEventTime(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, records, hourAgo := b.topic("jobs", implicitly), record.NewBuilder(), time.Now().Add(-time.Hour).UnixMilli()
		must(t, new(message.Converter).AppendMQTT(records, hourAgo, &message.MQTT{Payload: []byte("arrived an hour ago")}))
		records.Append(hourAgo, nil, []byte("of an event an hour ago"), nil)
		batch, err := records.Build()
		must(t, err)
		_, err = b.opts.Store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(tp.Shards[0], batch)}})
		var table message.TableBuilder
		table.Int64("x-message-ttl", 600_000)
		args, invalid := table.Table()
		must(t, err, invalid)
		for i, want := range []int64{1, 1, 0} { // after 0, 6 and 12 minutes
			status, err := b.opts.Queues.Declare(t.Context(), queue.Declaration{Namespace: "/", Name: "jobs", Durable: true, Arguments: args})
			if err != nil || status.Ready != want {
				t.Errorf("after %d minutes %d are ready, want %d: %v", 6*i, status.Ready, want, err)
			}
			time.Sleep(6 * time.Minute)
		}
	})
}
