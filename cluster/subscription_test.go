package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// muteServer is a JetStream in which every other consumer is placed on a server that never answers.
type muteServer struct {
	jetstream.JetStream
	name  string
	asked atomic.Int64
}

func (m *muteServer) CreateConsumer(ctx context.Context, stream string, config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	c, err := m.JetStream.CreateConsumer(ctx, stream, config)
	if m.asked.Add(1)%2 == 0 || err == nil && serverOf(c) == m.name {
		return nil, context.DeadlineExceeded
	}
	return c, err
}

func TestANodeReadsTheCopyOfTheOrderThatWorks(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.start()
	m := c.nodes[2]
	own, stream := m.p.b.name, *m.n.s
	r := newReplicatedLog(&m.p.o, m.p.b, &stream, nil)
	defer r.out.close()
	r.from = 1
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ignore := func(uint64, []byte) error { return nil }

	stream.js = &muteServer{JetStream: m.n.s.js, name: own}
	c.await("the node reads another copy while its own server does not answer, and then turns back", func() bool {
		s, err := r.awaitSubscription(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer s.end()
		return s.server != own && errors.Is(s.each(ctx, ignore), errOwnCopy)
	})

	stream.js = m.n.s.js
	r.noteSequence(1 << 20)
	c.await("the node gives up its own copy, which delivers less than there is", func() bool {
		return errors.Is(r.read(ctx, ignore), errSilent) && r.avoid.server == own
	})
	if r.prefers(own) || !r.prefers(c.nodes[0].p.b.name) {
		t.Error("the node prefers the copy that was silent")
	}
}

// In the simulation, the answer that a consumer exists often overtakes the news of its subject.
func TestEachSubscriptionToAnotherServerDelivers(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	c := newTrio(t)
	c.start()
	delivered := errors.New("an entry was delivered")
	for _, m := range c.nodes {
		r := newReplicatedLog(&m.p.o, m.p.b, m.n.s, nil)
		defer r.out.close()
		r.from, r.avoid = 1, avoidance{m.p.b.name, time.Now().Add(time.Hour)}
		for i := range 30 {
			if err := r.read(t.Context(), func(uint64, []byte) error { return delivered }); !errors.Is(err, delivered) {
				t.Fatalf("subscription %d of %s: %v", i, m.p.b.name, err)
			}
		}
	}
}
