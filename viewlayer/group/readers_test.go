package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestReadersAreGroupsWithAnOffsetOrAMember(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{InitialDelay: 3 * time.Second})
	orders := &topic.Topic{ID: s.topicID("orders"), Namespace: "/", Name: "orders", Shards: make([]logstore.Shard, 2)}
	expect := func(when, want string) {
		t.Helper()
		lowest := map[int]int64{}
		err := s.c.Readers([]*topic.Topic{orders}, func(_ *topic.Topic, part int, offset int64, _ topic.Reader) {
			if known, ok := lowest[part]; !ok || offset < known {
				lowest[part] = offset
			}
		})
		if got := fmt.Sprint(lowest); got != want || err != nil {
			t.Fatalf("%s: the readers need %s, want %s: %v", when, got, want, err)
		}
	}
	commit := func(part int32, offset int64) {
		t.Helper()
		r := &CommitRequest{Namespace: "/", Group: "offsets", Generation: -1, Retention: -1}
		r.Bookmarks = []Bookmark{{TopicPartition: TopicPartition{orders.ID, part}, Offset: offset}}
		if _, err := s.c.Commit(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	expect("without groups", "map[]")
	commit(0, 7)
	expect("with an offset in one partition", "map[0:7 1:0]")
	commit(1, 3)
	expect("with offsets in both", "map[0:7 1:3]")

	var joined JoinResult
	s.c.Join(&JoinRequest{
		Namespace: "/", Group: "g", Session: time.Minute, Rebalance: time.Minute, ProtocolType: consumerType,
		Protocols: []Protocol{{"range", []byte("\x00\x00\x00\x00\x00\x01\x00\x06orders")}},
	}, func(r JoinResult, _ error) { joined = r })
	expect("while a member joins", "map[0:0 1:0]")
	s.pass(10 * time.Second)
	if _, err := syncAlone(s, joined, nil); err != nil {
		t.Fatal(err)
	}
	s.opts.Mine = func(string, string) bool { return false }
	s.restart()
	expect("on a node that does not coordinate the group", "map[0:0 1:0]")
}
