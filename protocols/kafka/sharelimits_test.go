package kafka

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestAPoisonRecordIsGivenUpAlone(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		var table message.TableBuilder
		table.Int64("x-delivery-limit", 4)
		args, err := table.Table()
		_, refused := b.opts.Queues.Declare(t.Context(), queue.Declaration{Namespace: "/", Name: "jobs", Durable: true, Arguments: args})
		tp, missing := b.opts.Topics.Find("/", "jobs")
		must(t, err, refused, missing)
		r := b.dial()
		r.setGroup("own", "share.auto.offset.reset", "earliest")
		r.mustProduce(tp, "a", "X", "c", "d")
		for _, name := range []string{"own", "jobs"} { // with the group's limit, and with the queue's
			crash := func(want string) {
				t.Helper()
				s := b.dial().sharer(name, tp)
				s.gets(9, want)
				s.leave()
			}
			crash("a1 X1 c1 d1")
			crash("a2 X2 c2 d2")
			crash("a3 X3 c3 d3")
			crash("a4 X4")
			s := b.dial().sharer(name, tp)
			s.gets(9, "a5")
			s.acks(codeNone, 0, 0, accept)
			crash("X5")
			s.gets(9, "c4")
			s.gets(9, "d4")
			s.gets(9, "")
		}
	})
}

// everything fetches from all partitions, and returns the sizes of those that have records.
func (s *sharer) everything(bytes int32) (sizes []int, reported string) {
	req := s.request(99)
	req.MaxBytes = bytes
	for part := 1; part < len(s.topic.Shards); part++ {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(part)})
	}
	resp := s.ask(req).(*kmsg.ShareFetchResponse)
	for _, p := range resp.Topics[0].Partitions {
		if len(p.Records) > 0 {
			sizes = append(sizes, len(p.Records))
		}
	}
	return sizes, s.reported(resp)
}

func TestALastDeliveryIsAloneAmongPartitions(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", func(s *topic.Spec) { s.Partitions = 2 }), b.dial()
		r.setGroup("g", "share.delivery.count.limit", "2")
		s := b.dial().sharer("g", tp)
		s.gets(9, "")
		r.mustProduce(tp, "X")
		s.gets(9, "X1")
		r.produce(tp, 1, batchOf(t, nil, "z"))
		s.acks(codeNone, 0, 0, release)
		for _, want := range []string{"X2", "z1"} {
			if _, got := s.everything(1 << 20); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}

func TestAShareFetchKeepsToItsBytes(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("scans", func(s *topic.Spec) { s.Partitions = 2 }), b.dial()
		r.setGroup("g", "share.auto.offset.reset", "earliest")
		values := slices.Repeat([]string{strings.Repeat("x", 3000)}, 5)
		r.mustProduce(tp, values...)
		r.produce(tp, 1, batchOf(t, nil, values...))
		s := b.dial().sharer("g", tp)
		for left := 2 * len(values); left > 0; {
			sizes, reported := s.everything(10_000)
			total := 0
			for _, size := range sizes {
				total += size
			}
			if total == 0 || total > 10_000 || strings.Contains(reported, "2") {
				t.Fatalf("with %d records left, an answer has %v bytes or a second delivery", left, sizes)
			}
			left -= strings.Count(reported, "1")
		}
	})
}

func TestAGroupCanForbidRenewals(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", nil), b.dial()
		if code := r.setGroup("g", "share.renew.acknowledge.enable", "false"); code != codeNone {
			t.Fatalf("error %d", code)
		}
		s := b.dial().sharer("g", tp)
		s.gets(9, "")
		r.mustProduce(tp, "a")
		s.gets(9, "a1")
		s.acks(codeInvalidRecordState, 0, 0, renew)
		s.acks(codeNone, 0, 0, accept)
	})
}

func TestAGroupHoldsNoMoreOfAPartitionThanItsSettingSays(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", nil), b.dial()
		r.setGroup("g", "share.auto.offset.reset", "earliest")
		r.setGroup("g", "share.partition.max.record.locks", "100")
		r.mustProduce(tp, slices.Repeat([]string{"a"}, 300)...)
		one, two := b.dial().sharer("g", tp), b.dial().sharer("g", tp)
		times := func(word string, n int) string { return strings.TrimSpace(strings.Repeat(word+" ", n)) }
		one.gets(60, times("a1", 60))
		two.gets(500, times("a1", 40))
		waiting := two.request(500)
		waiting.MaxWaitMillis = 60_000
		correlation := two.send(waiting)
		synctest.Wait()
		one.acks(codeNone, 0, 1, accept)
		if got := two.reported(two.receive(waiting, correlation)); got != "a1 a1" {
			t.Errorf("after two acknowledgements the waiting member got %q", got)
		}
		one.leave()
		two.gets(500, times("a2", 58))
	})
}
