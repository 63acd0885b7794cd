package kafka

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func quickHeartbeats(o *group.Options) { o.HeartbeatInterval = 50 * time.Millisecond }

// The members commit before they give up a partition, so no record is read twice.
func TestALiveGroupChangesItsProtocolAndGoesBack(t *testing.T) {
	t.Parallel()
	for name, balancer := range map[string]kgo.GroupBalancer{"cooperative": kgo.CooperativeStickyBalancer(), "eager": kgo.RangeBalancer()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startGroups(t, vfs.NewMem(), quickHeartbeats)
			b.topic("jobs", func(s *topic.Spec) { s.Partitions = 6 })
			p, adm, written := &workplace{seen: map[string]int{}}, kadm.NewClient(b.client()), 0
			work := func(kind string, ws ...*worker) {
				t.Helper()
				seed.Await(t, "a stable group of type "+kind, func() bool {
					listed, _ := adm.ListGroupsByType(t.Context(), []string{kind}, "Stable")
					return len(listed) == 1 && shared(6, ws...)
				})
				write(t, b, written, 60, 6)
				written += 60
				seed.Await(t, "all is read", func() bool { return p.count() == written })
			}
			hire := func(opts ...kgo.Opt) *worker {
				return p.hire(b, append(opts, kgo.Balancers(balancer), kgo.FetchMaxWait(100*time.Millisecond))...)
			}
			old1, old2 := hire(), hire()
			work("classic", old1, old2)
			new1 := hire(kgo.ServerSideBalancer())
			work("consumer", old1, old2, new1)
			described, err := adm.DescribeConsumerGroups(t.Context(), "workers")
			if d := described["workers"]; err != nil || len(d.Members) != 3 || d.Members[0].MemberType+d.Members[1].MemberType+d.Members[2].MemberType != 1 {
				t.Errorf("%+v, %v", d, err)
			}
			old1.end(true)
			old2.end(true)
			work("consumer", new1)
			if lags, err := adm.Lag(t.Context(), "workers"); err != nil || len(lags["workers"].Lag["jobs"]) != 6 {
				t.Errorf("lag: %+v, %v", lags, err)
			}
			old3 := hire()
			work("consumer", new1, old3)
			new1.end(true)
			work("classic", old3)
			old3.end(true)
			for v, n := range p.seen {
				if n != 1 {
					t.Errorf("%q was read %d times", v, n)
				}
			}
		})
	}
}

func joining(groupName string, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: groupName, MemberID: "m", SubscribedTopicNames: topics, RebalanceTimeoutMillis: 1000}
}

func (r *rawConn) beat(req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	return r.ask(req).(*kmsg.ConsumerGroupHeartbeatResponse)
}

func TestWrongHeartbeatsGetKafkasErrors(t *testing.T) {
	t.Parallel()
	type request = kmsg.ConsumerGroupHeartbeatRequest
	r := startBroker(t, nil).dial()
	r.beat(joining("g", "t"))
	for i, c := range []struct {
		want   int16
		change func(*request)
	}{
		{codeFencedMemberEpoch, func(q *request) { q.MemberEpoch = 7 }},
		{codeUnknownMemberID, func(q *request) { q.MemberID, q.MemberEpoch = "other", 1 }},
		{codeInvalidRegularExpression, func(q *request) { q.SubscribedTopicRegex = new("[") }},
		{codeUnsupportedAssignor, func(q *request) { q.ServerAssignor = new("sticky") }},
		{codeInvalidRequest, func(q *request) { q.MemberID = "" }},
		{codeInvalidRequest, func(q *request) { q.SubscribedTopicNames = nil }},
		{codeInvalidRequest, func(q *request) { q.MemberEpoch = -2 }},
		{codeInvalidGroupID, func(q *request) { q.Group = "" }},
		{codeNone, func(q *request) { q.Version, q.MemberID = 0, "" }},
	} {
		req := joining("g", "t")
		if c.change(req); r.beat(req).ErrorCode != c.want {
			t.Errorf("case %d: error %d, want %d", i, r.beat(req).ErrorCode, c.want)
		}
	}
}

func TestAMemberKeepsItsPartitionsAtTheNextCoordinator(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	tp := c.topic("jobs", 3)
	first, _ := c.coordinator("g")
	c.caughtUp(first)
	req := joining("g", "jobs")
	req.MemberEpoch = dialRaw(t, first.addr).beat(req).MemberEpoch
	c.lose(first.id)
	next, other := c.coordinator("g")
	got := dialRaw(t, next.addr).beat(req)
	if got.ErrorCode != 0 || got.MemberEpoch != req.MemberEpoch || got.Assignment.Topics[0].TopicID != tp.ID || !slices.Equal(got.Assignment.Topics[0].Partitions, []int32{0, 1, 2}) {
		t.Errorf("%+v", got)
	}
	if code := dialRaw(t, other.addr).beat(req).ErrorCode; code != codeNotCoordinator {
		t.Errorf("another node answers %d", code)
	}
}

func TestSubscriptionsFollowTheRights(t *testing.T) {
	t.Parallel()
	inBubble(t, withLogins, func(t *testing.T, b *broker) {
		orders := b.topic("orders", nil)
		b.topic("secret", nil)
		b.allow(access.KindTopic, "orders", access.OperationRead)
		b.allow(access.KindGroup, "g", access.OperationRead)
		r, req := b.as("ann"), joining("g", "secret")
		if code := r.beat(req).ErrorCode; code != codeTopicAuthorizationFailed {
			t.Errorf("joining for a topic without the right: error %d", code)
		}
		req.SubscribedTopicNames, req.SubscribedTopicRegex = nil, new(".*")
		if got := r.beat(req).Assignment.Topics; len(got) != 1 || got[0].TopicID != orders.ID {
			t.Errorf("the pattern gives %+v", got)
		}
		b.revoke("orders")
		synctest.Wait()
		if d, _ := b.opts.Groups.Describe("/", "g"); len(d.Members) != 0 {
			t.Errorf("the member stays without its right: %+v", d)
		}
	})
}
