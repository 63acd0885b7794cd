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
