package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// expectSequence sends one record of producer 7 and checks the answer's error code.
func (r *rawConn) expectSequence(tp *topic.Topic, sequence int32, want int16) {
	r.t.Helper()
	if p := r.produce(tp, 0, sequenced(r.t, 7, 0, sequence, string('0'+sequence))); p.ErrorCode != want {
		r.t.Fatalf("sequence %d: error %d, want %d", sequence, p.ErrorCode, want)
	}
}

func TestProducerGoesOnInARecreatedTopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, r := b.topic("again", nil), b.dial()
	for sequence := range int32(3) {
		r.expectSequence(tp, sequence, codeNone)
	}
	if err := b.opts.Topics.Delete(t.Context(), tp); err != nil {
		t.Fatal(err)
	}
	tp = b.topic("again", nil)
	for _, sequence := range []int32{3, 3, 4, 5} {
		r.expectSequence(tp, sequence, codeNone)
	}
	r.expectSequence(tp, 7, codeOutOfOrderSequenceNumber)
	if got := valuesOf(recordsOf(t, r.fetch(tp, 0).RecordBatches)); !slices.Equal(got, []string{"3", "4", "5"}) {
		t.Errorf("the topic has %q", got)
	}
}

func TestBatchDoesNotOvertakeAFailedFirstBatch(t *testing.T) {
	t.Parallel()
	inBubble(t, nil, func(t *testing.T, b *broker) {
		r := b.dial()
		for _, name := range []string{"retried", "dropped"} {
			r.expectSequence(&topic.Topic{Name: name}, 0, codeUnknownTopicOrPartition)
			r.expectSequence(&topic.Topic{Name: name}, 1, codeUnknownTopicOrPartition)
		}
		retried, dropped := b.topic("retried", nil), b.topic("dropped", nil)
		r.expectSequence(b.topic("other", nil), 2, codeNone)
		r.expectSequence(retried, 2, codeNotEnoughReplicas)
		r.expectSequence(retried, 1, codeNotEnoughReplicas)
		for sequence := range int32(3) {
			r.expectSequence(retried, sequence, codeNone)
		}
		for range 2 { // asking again does not prolong the wait
			r.expectSequence(dropped, 2, codeNotEnoughReplicas)
			time.Sleep(retryWait/2 + time.Millisecond)
		}
		r.expectSequence(dropped, 2, codeNone)
	})
}

func TestNoBatchOvertakesAfterManyFailures(t *testing.T) {
	t.Parallel()
	for name, nth := range map[string]func(n int) (producer int64, epoch int16){
		"of one producer with new epochs": func(n int) (int64, int16) { return 7, int16(n) },
		"of many producers":               func(n int) (int64, int16) { return int64(n), 0 },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(t *testing.T, b *broker) {
				r, tp := b.dial(), &topic.Topic{Name: "late"}
				expect := func(n int, sequence int32, want int16) {
					t.Helper()
					id, epoch := nth(n)
					if p := r.produce(tp, 0, sequenced(t, id, epoch, sequence, "v")); p.ErrorCode != want {
						t.Fatalf("sequence %d after %d failures: error %d, want %d", sequence, n, p.ErrorCode, want)
					}
				}
				for n := range retriesMax + 1 {
					expect(n, 0, codeUnknownTopicOrPartition)
				}
				tp = b.topic("late", nil)
				expect(retriesMax, 1, codeNotEnoughReplicas)
				expect(retriesMax, 0, codeNone)
				expect(retriesMax, 1, codeNone)
			})
		})
	}
}

// After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka would send the first batch again in a new epoch.
func TestBatchBehindOneThatTimedOutIsSentAgain(t *testing.T) {
	withSlowNode(t, func(t *testing.T, n *slowNode) {
		n.r.expectSequence(n.plain, 0, codeNone)
		n.seat.Hold()
		for sequence := range int32(2) { // only the first reaches the log
			req := produceRequest(9, n.plain, 0, -1, sequenced(t, 7, 0, 1+sequence, "x"))
			req.TimeoutMillis = 100
			if p := n.r.ask(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != codeRequestTimedOut {
				t.Fatalf("in a stall: %+v", p)
			}
		}
		time.Sleep(2 * retryWait)
		n.seat.Release()
		n.r.expectSequence(n.plain, 3, codeNotEnoughReplicas)
		for sequence := range int32(3) {
			n.r.expectSequence(n.plain, 1+sequence, codeNone)
		}
		n.expectRecords(n.plain, 4)
		n.r.expectSequence(n.plain, 5, codeOutOfOrderSequenceNumber)
	})
}
