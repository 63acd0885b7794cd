package kafka

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (r *rawConn) resetShare(name string, t *topic.Topic, part int32, offset int64) {
	r.t.Helper()
	parts := []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: part, StartOffset: offset}}
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: t.Name, Partitions: parts}}}
	if resp := r.ask(req).(*kmsg.AlterShareGroupOffsetsResponse); resp.ErrorCode != codeNone || resp.Topics[0].Partitions[0].ErrorCode != codeNone {
		r.t.Fatalf("the reset: %+v", resp)
	}
}

// drains expects these records from all partitions, in any order and any number of answers.
func (s *sharer) drains(want string) {
	s.t.Helper()
	var got []string
	for _, reported := s.everything(1 << 20); reported != ""; _, reported = s.everything(1 << 20) {
		if got = append(got, strings.Fields(reported)...); strings.HasPrefix(reported, "error") {
			break
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		s.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestAResetLeavesTheOtherPartitionsAlone(t *testing.T) {
	withShares(t, nil, func(t *testing.T, b *broker) {
		tp, r := b.topic("jobs", func(s *topic.Spec) { s.Partitions = 2 }), b.dial()
		r.mustProduce(tp, "a", "b", "c")
		r.produce(tp, 1, batchOf(t, nil, "x", "y", "z"))
		r.setGroup("g", "share.auto.offset.reset", "earliest")
		r.resetShare("g", tp, 1, 2)
		s := b.dial().sharer("g", tp)
		s.drains("a1 b1 c1 z1")
		s.acks(codeNone, 1, 1, accept)
		s.leave()
		r.resetShare("g", tp, 1, 1)
		b.sweep(0)
		if all, err := b.opts.Groups.Summaries("/"); err != nil || all[0].Offsets[0].Offset != 0 || all[0].Offsets[1].Offset != 1 {
			t.Errorf("%+v, %v", all, err)
		}
		b.dial().sharer("g", tp).drains("a2 c2 y1 z1")
	})
}
