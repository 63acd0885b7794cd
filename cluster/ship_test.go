package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// withShipping runs a test on a sender whose replicated log has the copies a, b and c. launched
// returns the chunks that went to the stream since its last call.
func withShipping(t *testing.T, test func(t *testing.T, o *sender, sent *[]roster.BodyID, launched func() []roster.Chunk)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var sent []roster.BodyID
		published := make(chan []byte, 100)
		o := newSender("n1", 1, func(b []byte) error { published <- b; return nil }, nil, time.Hour, resendPause)
		defer o.close()
		launched := func() (all []roster.Chunk) {
			for synctest.Wait(); len(published) > 0; {
				c, err := roster.ParseChunk(<-published)
				must(t, err)
				all = append(all, c)
			}
			return all
		}
		synctest.Wait()
		o.bodies.send = func(b roster.Body) { sent = append(sent, b.ID) }
		o.setReplicas([]string{"a", "b", "c"})
		o.begin(1, nil)
		launched()
		o.seen(1, 1, time.Now())
		test(t, o, &sent, launched)
	})
}

func TestANameWaitsForAMajorityOfTheOrdersCopies(t *testing.T) {
	withShipping(t, func(t *testing.T, o *sender, sent *[]roster.BodyID, launched func() []roster.Chunk) {
		must(t, o.propose(t.Context(), make([]byte, smallBytes)))
		launched()
		id := (*sent)[0]
		for _, server := range []string{"a", "a", "without a copy"} {
			o.kept(id, server, time.Now())
		}
		o.kept(roster.BodyID{Incarnation: id.Incarnation + 1, Number: id.Number, Sum: id.Sum}, "b", time.Now())
		o.kept(roster.BodyID{Incarnation: id.Incarnation, Number: id.Number, Sum: id.Sum + 1}, "b", time.Now())
		must(t, o.propose(t.Context(), make([]byte, 10)))
		if got := launched(); len(got) != 1 || got[0].IsNamed() {
			t.Fatalf("%d chunks are launched, where only the small one may be", len(got))
		}
		o.kept(id, "c", time.Now())
		if got := launched(); len(got) != 1 || got[0].Named != id || !got[0].LacksBody() {
			t.Fatalf("the name is not launched: %+v", got)
		}
	})
}

func TestNamesKeepTheOrderOfTheirBodies(t *testing.T) {
	withShipping(t, func(t *testing.T, o *sender, sent *[]roster.BodyID, launched func() []roster.Chunk) {
		must(t, o.propose(t.Context(), make([]byte, chunkMax+1))) // its third piece has one byte
		launched()
		o.setReplicas(nil)
		must(t, o.propose(t.Context(), make([]byte, smallBytes)))
		for _, id := range slices.Backward(*sent) {
			if got := launched(); len(got) > 0 {
				t.Fatalf("chunk %d has overtaken a body", got[0].Number)
			}
			o.kept(id, "a", time.Now())
			o.kept(id, "b", time.Now())
		}
		got := launched()
		for i, want := range []roster.Kind{roster.KindPart, roster.KindPart, roster.KindLast, roster.KindData} {
			if len(got) != 4 || got[i].Kind != want || got[i].Named.Number != uint64(i+1)%4 {
				t.Fatalf("chunk %d of %d is wrong", i, len(got))
			}
		}
	})
}

func TestOfflineCopiesCountInTheMajority(t *testing.T) {
	info := &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Replicas: []*jetstream.PeerInfo{{Name: "b", Offline: true}, {Name: "c"}}}}
	if got := replicaServers(info); got != nil {
		t.Errorf("without a leader the copies are %v", got)
	}
	info.Cluster.Leader = "a"
	if got := replicaServers(info); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the copies are %v", got)
	}
}

func TestWhenANodeSendsBodies(t *testing.T) {
	for _, c := range []struct {
		name       string
		off        bool
		free, kept int64
		want       bool
	}{
		{name: "all is well", free: 1 << 30, want: true},
		{name: "the setting is off", off: true, free: 1 << 30},
		{name: "a disk is near its alarm", free: 101 << 20},
		{name: "the store is nearly full", free: 1 << 30, kept: 999},
	} {
		n := &Node{o: &Options{Bodies: !c.off, StreamBytes: 1000}, replicated: &replicatedLog{}}
		n.bodies = &bodyLink{bodies: &bodies{store: &bodyStore{bytes: c.kept}}}
		n.replicated.admission.fullest.Store(&memberFreeSpace{FreeSpace: logstore.FreeSpace{Free: c.free, Min: 100 << 20}})
		if n.sendsBodies() != c.want {
			t.Errorf("%s: want %v", c.name, c.want)
		}
	}
}
