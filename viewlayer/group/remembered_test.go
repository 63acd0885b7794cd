package group

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const testRetention = 5 * time.Hour

// service is the group "g", which reads two until-read topics. The topic "quiet" has one record.
type service struct {
	*stage
	busy, quiet *topic.Topic
	member      JoinResult
}

func startService(t *testing.T) *service {
	s := &service{stage: newStage(t, Options{InitialDelay: -1, OffsetsRetention: testRetention, SessionMax: 100 * time.Hour})}
	s.busy, s.quiet = s.create("busy"), s.create("quiet")
	s.subscribe("busy", "quiet")
	return s
}

func (s *service) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *service) create(name string) *topic.Topic {
	topics := topic.Open(topic.Options{Store: s.store, Now: s.c.opts.Now, NewID: func() topic.ID { return s.topicID(fmt.Sprint(name, s.store.LastSeq())) }})
	created, err := topics.Create(s.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, Config: map[string]string{topic.ConfigAckPolicy: "until-read"}})
	s.check(err)
	builder := record.NewBuilder()
	builder.Append(1, nil, []byte("message"), nil)
	batch, err := builder.Build()
	s.check(err)
	_, err = s.store.Commit(s.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(created.Shards[0], batch)}})
	s.check(err)
	return created
}

// subscribe starts the group's only member.
func (s *service) subscribe(topics ...string) {
	metadata := binary.BigEndian.AppendUint32([]byte{0, 0}, uint32(len(topics)))
	for _, name := range topics {
		metadata = append(binary.BigEndian.AppendUint16(metadata, uint16(len(name))), name...)
	}
	s.c.Join(&JoinRequest{
		Namespace: "/", Group: "g", Session: 100 * time.Hour, Rebalance: time.Minute, ProtocolType: consumerType,
		Protocols: []Protocol{{"range", metadata}},
	}, func(r JoinResult, _ error) { s.member = r })
	s.pass(time.Millisecond)
	_, err := syncAlone(s.stage, s.member, nil)
	s.check(err)
}

func (s *service) commit(t *topic.Topic, offset int64) {
	_, err := s.c.Commit(s.t.Context(), &CommitRequest{
		Namespace: "/", Group: "g", MemberID: s.member.MemberID, Generation: s.member.Generation, Retention: -1,
		Bookmarks: []Bookmark{{TopicPartition: TopicPartition{t.ID, 0}, Offset: offset}},
	})
	s.check(err)
}

func (s *service) leave() {
	_, err := s.c.Leave("/", "g", []Leaver{{MemberID: s.member.MemberID}})
	s.check(err)
}

func (s *service) sweepAfter(d time.Duration) {
	s.pass(d)
	_, err := s.c.Sweep()
	s.check(err)
}

func (s *service) expectReader(t *topic.Topic, want bool) {
	s.t.Helper()
	is := false
	s.check(s.c.Readers([]*topic.Topic{t}, func(*topic.Topic, int, int64, topic.Reader) { is = true }))
	if is != want {
		s.t.Fatalf("the group is a reader of %s: %v, want %v", t.Name, is, want)
	}
}

func (s *service) expectReported(topics ...string) {
	s.t.Helper()
	var got []string
	for _, in := range s.c.opts.Topics.TakeIncidents() {
		if in.Kind == topic.IncidentReaderExpired && in.Count == 1 && in.Detail == `"g"` {
			got = append(got, in.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, topics) {
		s.t.Errorf("unread records are reported in %q, want %q", got, topics)
	}
}

func TestStoppedGroupWithoutOffsetsStaysAReaderForAnHour(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.leave()
	s.restart()
	s.sweepAfter(uncommittedRetention - time.Second)
	s.expectReader(s.quiet, true)
	if offsets, _ := s.c.FetchAll("/", "g"); len(offsets) > 0 {
		t.Errorf("the group has offsets that it did not commit: %v", offsets)
	}
	s.pass(time.Second)
	_, err := s.c.SweepWithoutRetention()
	s.check(err)
	s.expectReader(s.quiet, true)
	s.sweepAfter(0)
	s.expectReader(s.quiet, false)
	s.expectReported("busy", "quiet")
	if n := s.store.Count("g/"); n > 0 {
		t.Errorf("%d keys of the group are left", n)
	}
}

func TestStoppedGroupStaysTheReaderOfARedeclaredTopicUntilItsOffsetsExpire(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.commit(s.busy, 1)
	s.leave()
	s.check(s.c.opts.Topics.Delete(t.Context(), s.quiet))
	s.quiet = s.create("quiet")
	s.sweepAfter(testRetention - time.Second)
	s.expectReader(s.quiet, true)
	s.sweepAfter(time.Second)
	s.expectReader(s.quiet, false)
	s.expectReported("quiet")
}

func TestOffsetsExpireInATopicThatARunningGroupHasDropped(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.commit(s.busy, 1)
	s.commit(s.quiet, 0)
	s.sweepAfter(2 * testRetention) // the time counts from the end of the subscription
	s.leave()
	s.subscribe("busy")
	s.sweepAfter(testRetention - time.Second)
	s.expectReader(s.quiet, true)
	s.expectReported()
	s.sweepAfter(time.Second)
	s.expectReader(s.quiet, false)
	s.expectReported("quiet")
	if offsets, _ := s.c.FetchAll("/", "g"); len(offsets) != 1 || offsets[0].Topic != s.busy.ID {
		t.Errorf("the group has the offsets %v, want only that in the subscribed topic", offsets)
	}
}

func TestDeletionsAndLostPermissionsEndARememberedSubscription(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.check(s.c.SetUnreadable("/", "g", s.member.MemberID, []string{"quiet"}))
	s.leave()
	s.expectReader(s.quiet, false)

	s.subscribe("busy", "quiet")
	s.leave()
	s.expectReader(s.quiet, true)
	_, err := s.c.RemoveBookmarks("/", "g", []Removal{{TopicPartition{s.quiet.ID, 0}, "quiet"}})
	s.check(err)
	s.expectReader(s.quiet, false)

	s.expectReader(s.busy, true)
	s.check(s.c.Delete("/", "g"))
	s.expectReader(s.busy, false)
	s.expectReported()
}

func TestRestartingGroupGetsTimeToDiscoverATopic(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.leave()
	s.pass(time.Minute)
	topics := []*topic.Topic{s.quiet, s.create("new")}
	if got := s.c.Undiscovered(topics, 10*time.Minute); len(got) != 1 || got[0].Name != "new" {
		t.Errorf("a minute after the group has stopped, these are undiscovered: %v", got)
	}
	s.pass(9*time.Minute + time.Second)
	if got := s.c.Undiscovered(topics, 10*time.Minute); len(got) > 0 {
		t.Errorf("ten minutes after the group has stopped, these are undiscovered: %v", got)
	}
}

func TestTooManyRememberedNamesOmitThoseThatWereDroppedFirst(t *testing.T) {
	t.Parallel()
	s, n, names := startService(t), groupName{"/", "large"}, remembered{}
	for i := range int64(4000) {
		names[fmt.Sprint(i, strings.Repeat("x", 200))] = i
	}
	_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Put(n.key(rememberedPrefix), names.encode())}})
	s.check(err)
	times := slices.Sorted(maps.Values(s.c.rememberedBy(n)))
	if times[0] != 0 || times[1] < 1000 || times[1] != int64(4001-len(times)) {
		t.Errorf("%d names are left, with the times %v and later ones", len(times), times[:2])
	}
}

func TestMembersFromBeforeAnUpgradeAreRememberedWhenTheyLeave(t *testing.T) {
	t.Parallel()
	s := startService(t)
	_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Remove(groupName{"/", "g"}.key(rememberedPrefix))}})
	s.check(err)
	s.restart()
	s.leave()
	s.expectReader(s.quiet, true)
}
