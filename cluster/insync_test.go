package cluster

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestALiveMemberIsInSyncOnlyWithACurrentCopy(t *testing.T) {
	t.Parallel()
	m := Member{Name: "n1", Server: "n1-s", Live: true, Epoch: 1}
	answer := &jetstream.StreamInfo{}
	var s *syncSample
	for _, step := range []struct {
		what, behind, phase string
		stream              *jetstream.StreamInfo
		want                bool
	}{
		{"behind", "n1-s", "", answer, false},
		{"behind before an election", "", "", nil, false},
		{"stopping", "", "stopping", answer, false},
		{"current", "", "", answer, true},
		{"current before an election", "", "", nil, true},
	} {
		st := Status{Members: []MemberStatus{{Member: m, Phase: step.phase}}, Order: OrderStatus{Behind: []string{step.behind}}}
		if s = s.next(&st, step.stream, true); s.has(m) != step.want {
			t.Errorf("%s: in sync is %t", step.what, !step.want)
		}
	}
	m.Epoch++
	if s.has(m) {
		t.Error("a member that has restarted since the sample is in sync")
	}
}

func TestAReplacedMemberIsOutOfSyncUntilItHoldsACopy(t *testing.T) {
	t.Parallel()
	var st Status
	for _, name := range []string{"n1", "n2", "n3"} {
		st.Members = append(st.Members, MemberStatus{Member: Member{Name: name, Server: name + "-new", Live: true}})
	}
	stream := &jetstream.StreamInfo{Config: jetstream.StreamConfig{Replicas: 3}}
	for i, holders := range [][]string{{"n1", "n2", "n3"}, {"n1", "n2", "n3-old"}, {"n1", "n2"}} {
		st.Order.Holders = holders
		s := new(syncSample).next(&st, stream, true)
		if len(s.holders) != 3 || s.holders[2] != "n3" || !s.has(st.Members[0].Member) || s.has(st.Members[2].Member) != (i == 0) {
			t.Errorf("the holders %v give %+v", holders, s)
		}
	}
}
