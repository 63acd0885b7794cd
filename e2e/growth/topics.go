package main

import (
	"errors"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func topics(t *trial) {
	t.createTopics(t.n, 1)
	t.crash()
	listed, err := t.admin().ListTopics(t.ctx)
	t.must(err)
	t.expect("topics", len(listed), t.n)
	deleted, err := t.admin().DeleteTopics(t.ctx, listed.Names()...)
	t.must(err, deleted.Error())
}

func partitions(t *trial) {
	t.createTopics(1, t.n)
	t.produce(t.kafka(), 0, t.n, small.Body)
	member := t.member()
	t.poll(member, t.n)
	t.must(member.CommitUncommittedOffsets(t.ctx))
}

func direct(t *trial) {
	const writers, partitions = 50, 16
	bucket, err := os.MkdirTemp("", "polylog-bucket-")
	t.must(err)
	defer os.RemoveAll(bucket)
	t.broker.Setenv("POLYLOG_TIER_URL", bucket)
	t.crash()
	_, err = t.admin().CreateTopic(t.ctx, partitions, 1, map[string]*string{"remote.write": new("direct")}, name(0))
	t.must(err)
	clients := listOf(writers, func(int) *kgo.Client { return t.kafka() })
	t.begin()
	t.spread(t.n, writers, func(w, _ int) { t.produce(clients[w], 0, partitions, t.large[:1<<20/partitions]) })
	t.crash()
	t.poll(t.kafka(kgo.ConsumeTopics(name(0))), t.n*partitions)
}

func (t *trial) member() *kgo.Client {
	return t.kafka(kgo.ConsumerGroup(name(0)), kgo.ConsumeTopics(name(0)),
		kgo.Balancers(kgo.RangeBalancer()), kgo.HeartbeatInterval(200*time.Millisecond))
}

func waitMany(t *trial) {
	t.createTopics(1, t.n)
	producer, consumer := t.kafka(), t.kafka(kgo.ConsumeTopics(name(0)))
	t.produce(producer, 0, t.n, small.Body)
	t.poll(consumer, t.n)
	t.begin()
	for range 500 {
		t.produce(producer, 0, 1, small.Body)
		t.poll(consumer, 1)
	}
}

func groups(t *trial) {
	t.createTopics(1, 1)
	admin := t.admin()
	t.spread(t.n, 32, func(_, i int) {
		var offsets kadm.Offsets
		offsets.AddOffset(name(0), 0, 0, -1)
		t.must(admin.CommitAllOffsets(t.ctx, name(i), offsets))
	})
	t.crash()
	listed, err := t.admin().ListGroups(t.ctx)
	t.must(err)
	t.expect("groups", len(listed), t.n)
	deleted, err := t.admin().DeleteGroups(t.ctx, listed.Groups()...)
	t.must(err, deleted.Error())
}

func groupsRefused(t *trial) {
	t.createTopics(1, 1)
	t.member()
	t.awaitMembers(1)
	t.begin()
	c := t.kafka()
	t.spread(t.n, 32, func(_, i int) {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.ProtocolType, join.SessionTimeoutMillis = name(1+i), "consumer", 30_000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		answer, err := join.RequestWith(t.ctx, c)
		t.must(err)
		t.expect("the answer", kerr.ErrorForCode(answer.ErrorCode), kerr.GroupMaxSizeReached)
	})
}

func members(t *trial) {
	t.createTopics(1, 200)
	t.together(func(int) { t.member() })
	t.awaitMembers(t.n)
}

func (t *trial) awaitMembers(n int) {
	admin := t.admin()
	t.must(harness.Await(trialTimeout, "a stable group", func() error {
		described, err := admin.DescribeGroups(t.ctx, name(0))
		t.must(err)
		if g := described[name(0)]; g.State != "Stable" || len(g.Members) != n {
			return errors.New(g.State)
		}
		return nil
	}))
}
