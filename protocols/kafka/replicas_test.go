package kafka

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestFailuresShowInTheISRAndNotInTheFactor(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 5)
	nd, holders, inSync := c.nodes[0], []int32{2, 3, 4}, []int32{0, 1, 2, 3, 4}
	opts := nd.opts
	opts.Replication = func() (int, []int32, []int32) { return 3, holders, inSync }
	server := New(opts)
	claims := nd.topic(queue.IndexTopic, func(s *topic.Spec) { s.Internal = true })
	topics := []*topic.Topic{claims}
	for _, factor := range []int{0, 1, 2, 9} {
		topics = append(topics, nd.topic(fmt.Sprint(factor), func(s *topic.Spec) { s.Partitions, s.ReplicationFactor = 5, factor }))
	}
	// want has the numbers of all, in-sync and offline replicas of each topic.
	expect := func(state string, want ...string) {
		nodes := server.placement(nil)
		for i, tp := range topics {
			for p := range int32(len(tp.Shards)) {
				set := nodes.replicas(tp, p)
				if set.all[0] == 3 && state == "behind" && tp != claims {
					continue // a leader is always in its ISR
				}
				isStray := func(id int32) bool { return !slices.Contains(set.all, id) }
				if fmt.Sprint(len(set.all), len(set.inSync), len(set.offline)) != want[i] || set.inSync[0] != set.all[0] ||
					slices.ContainsFunc(slices.Concat(set.inSync, set.offline), isStray) ||
					tp == claims && slices.ContainsFunc(holders, isStray) {
					t.Errorf("%s: partition %d of %s has %+v, want %s", state, p, tp.Name, set, want[i])
				}
			}
		}
	}
	expect("healthy", "3 3 0", "3 3 0", "1 1 0", "2 2 0", "5 5 0")
	c.lose(4)
	expect("down", "3 2 1", "3 2 1", "1 1 0", "2 1 1", "5 4 1")
	inSync = []int32{0, 1, 2}
	expect("behind", "3 1 1", "3 1 1", "1 1 0", "2 1 1", "5 3 1")
	nd.seat.Isolate(errNoMajority)
	topics = topics[1:]
	expect("no majority", "3 1 1", "1 1 0", "2 1 1", "5 1 1")
}

func TestReassignmentChangesOnlyTheFactor(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.topic("t", 2)
	r := c.nodes[1].dial()
	replicas := func() []int32 {
		return r.ask(metadataRequest(12, false, "t")).(*kmsg.MetadataResponse).Topics[0].Partitions[0].Replicas
	}
	to := func(p int32, ids ...int32) reassignment { return reassignment{Partition: p, Replicas: ids} }
	now := replicas()
	for _, step := range []struct {
		what    string
		version int16
		parts   []reassignment
		code    int16
		factor  int
	}{
		{"unchanged", 1, []reassignment{to(0, now...)}, codeNone, 3},
		{"moved", 0, []reassignment{to(0, now[1], now[0], now[2])}, codeInvalidReplicaAssignment, 3},
		{"canceled", 0, []reassignment{to(0)}, codeNoReassignmentInProgress, 3},
		{"no such partition", 0, []reassignment{to(2, 0), to(-1, 0)}, codeUnknownTopicOrPartition, 3},
		{"partial", 0, []reassignment{to(0, 0)}, codeInvalidReplicaAssignment, 3},
		{"repeated", 0, []reassignment{to(0, 0), to(0, 0)}, codeInvalidReplicaAssignment, 3},
		{"uneven", 0, []reassignment{to(0, 0), to(1, 0, 1)}, codeInvalidReplicaAssignment, 3},
		{"no such broker", 0, []reassignment{to(0, 0), to(1, 7)}, codeInvalidReplicaAssignment, 3},
		{"forbidden", 1, []reassignment{to(0, 0), to(1, 1)}, codeInvalidReplicationFactor, 3},
		{"fewer", 0, []reassignment{to(0, 0), to(1, 1)}, codeNone, 1},
		{"more", 0, []reassignment{to(1, 0, 2), to(0, 1, 2)}, codeNone, 2},
		{"retried", 0, []reassignment{to(0, 1, 2), to(1, 0, 2)}, codeNone, 2},
		{"the same lists", 0, []reassignment{to(0, 0), to(1, 0)}, codeNone, 1},
		{"retried again", 0, []reassignment{to(0, 0), to(1, 0)}, codeNone, 1},
		{"moved afterwards", 0, []reassignment{to(0, now[1])}, codeInvalidReplicaAssignment, 1},
	} {
		req := &kmsg.AlterPartitionAssignmentsRequest{Version: step.version}
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t", Partitions: step.parts}}
		results := r.ask(req).(*kmsg.AlterPartitionAssignmentsResponse).Topics[0].Partitions
		for i := range step.parts {
			if got := replicas(); results[i].ErrorCode != step.code || len(got) != step.factor {
				t.Errorf("%s: error %d, replicas %v", step.what, results[i].ErrorCode, got)
			}
		}
	}
}

func TestQueuesAndStreamsAreNotDeleted(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	for _, tp := range []*topic.Topic{
		b.topic("plain", nil),
		b.topic("queue", func(s *topic.Spec) { s.AckPolicy = topic.Delete }),
		b.topic("stream", func(s *topic.Spec) { s.Arguments = []byte{0, 0, 0, 0} }),
	} {
		req := &kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: tp.ID}}}
		got := b.dial().ask(req).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
		_, err := b.opts.Topics.Current(tp)
		if stays := tp.Name != "plain"; stays != (err == nil) || stays != (got == codePolicyViolation) {
			t.Errorf("%s: error %d, lookup %v", tp.Name, got, err)
		}
	}
}
