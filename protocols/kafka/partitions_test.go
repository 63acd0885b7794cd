package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func growth(name string, count int32, assignment ...[]int32) kmsg.CreatePartitionsRequestTopic {
	rt := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: count}
	for _, replicas := range assignment {
		rt.Assignment = append(rt.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
	}
	return rt
}

func (r *rawConn) metadataOf(name string) []kmsg.MetadataResponseTopicPartition {
	return r.ask(metadataRequest(12, false, name)).(*kmsg.MetadataResponse).Topics[0].Partitions
}

func TestCreatePartitionsInAllVersions(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	for version := range int16(4) {
		tp := b.topic(fmt.Sprint("v", version), nil)
		r.mustProduce(tp, "before")
		self := []int32{r.metadataOf(tp.Name)[0].Leader}
		for _, step := range []struct {
			requested    kmsg.CreatePartitionsRequestTopic
			validateOnly bool
			has          int
		}{{growth(tp.Name, 9), true, 1}, {growth(tp.Name, 3), false, 3}, {growth(tp.Name, 5, self, self), false, 5}} {
			req := &kmsg.CreatePartitionsRequest{Version: version, ValidateOnly: step.validateOnly}
			req.Topics = append(req.Topics, step.requested)
			out := r.ask(req).(*kmsg.CreatePartitionsResponse).Topics[0]
			if has := len(r.metadataOf(tp.Name)); out.ErrorCode != codeNone || out.Topic != tp.Name || has != step.has {
				t.Fatalf("v%d, %+v: error %d, and %d partitions", version, step, out.ErrorCode, has)
			}
		}
		if out := r.produce(tp, 4, batchOf(t, nil, "after")); out.ErrorCode != codeNone || out.BaseOffset != 0 {
			t.Errorf("v%d: a new partition answers %+v", version, out)
		}
		if offset := r.mustProduce(tp, "after"); offset != 1 {
			t.Errorf("v%d: the old partition goes on at offset %d", version, offset)
		}
	}
}

func TestCreatePartitionsRefusesAndChangesNothing(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	r := b.dial()
	b.topic("two", func(s *topic.Spec) { s.Partitions = 2 })
	b.topic("own", func(s *topic.Spec) { s.Internal = true })
	b.topic("ranked", func(s *topic.Spec) {
		s.AckPolicy, s.Partitions, s.Priorities = topic.Delete, 2, &topic.Priorities{Max: 1, Of: []uint8{0, 1}}
	})
	b.topic("stream", func(s *topic.Spec) { s.Arguments = []byte{0, 0, 0, 0} })
	self := r.metadataOf("two")[0].Leader
	type wishes = []kmsg.CreatePartitionsRequestTopic
	for _, c := range []struct {
		topics wishes
		want   int16
	}{
		{wishes{growth("two", 2)}, codeInvalidPartitions},
		{wishes{growth("two", 1)}, codeInvalidPartitions},
		{wishes{growth("two", -1)}, codeInvalidPartitions},
		{wishes{growth("two", topic.PartitionsMax+1)}, codeInvalidPartitions},
		{wishes{growth("two", 4, []int32{self})}, codeInvalidReplicaAssignment},
		{wishes{growth("two", 3, []int32{self + 1})}, codeInvalidReplicaAssignment},
		{wishes{growth("two", 3, []int32{self, self})}, codeInvalidReplicaAssignment},
		{wishes{growth("two", 3, []int32{})}, codeInvalidReplicaAssignment},
		{wishes{growth("two", 3), growth("two", 4)}, codeInvalidRequest},
		{wishes{growth("absent", 3)}, codeUnknownTopicOrPartition},
		{wishes{growth("own", 3)}, codeTopicAuthorizationFailed},
		{wishes{growth("ranked", 3)}, codePolicyViolation},
		{wishes{growth("stream", 3)}, codePolicyViolation},
	} {
		for _, validateOnly := range []bool{true, false} {
			req := &kmsg.CreatePartitionsRequest{Version: 3, Topics: c.topics, ValidateOnly: validateOnly}
			out := r.ask(req).(*kmsg.CreatePartitionsResponse).Topics
			if len(out) != 1 || out[0].ErrorCode != c.want || out[0].ErrorMessage == nil {
				t.Errorf("%+v is answered %+v, want error %d", c.topics, out, c.want)
			}
		}
	}
	for name, want := range map[string]int{"two": 2, "ranked": 2, "stream": 1} {
		if has := len(r.metadataOf(name)); has != want {
			t.Errorf("%s has %d partitions", name, has)
		}
	}
}
