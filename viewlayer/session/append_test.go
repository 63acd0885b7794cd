package session

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// scriptedGate names the queue that is full in each admission, and notes the final refusals.
type scriptedGate struct {
	publish.Gate
	n       *node
	full    []string
	refused string
}

func (g *scriptedGate) Admit(context.Context, []*topic.Topic) (publish.Admission, error) {
	return g, nil
}

func (g *scriptedGate) CheckIDs() *dedup.Check {
	return dedup.NewCheck(g.n.store, time.Now().UnixMilli())
}

func (g *scriptedGate) CountDuplicates(int) {}

func (g *scriptedGate) Takes(_ context.Context, queue *topic.Topic, _ int) (bool, error) {
	return queue.Name != g.full[0], nil
}

func (g *scriptedGate) Refuse(_ context.Context, queue *topic.Topic, _ record.Record, _ int64) {
	g.refused += queue.Name
}

func (g *scriptedGate) End(context.Context) { g.full = g.full[1:] }

// The second packet repeats an id after its window. The first message still waits, which shows only
// in a conflict, so the packet is admitted twice.
func TestTheLastAdmissionDecidesOnAPacket(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, first, last string
		err               error
		missed            bool
		inOwn, inBound    int64
	}{
		{"a bound queue stays full", "bound", "bound", nil, true, 2, 1},
		{"a bound queue fills up", "", "bound", nil, true, 2, 1},
		{"a bound queue gets room", "bound", "", nil, false, 2, 2},
		{"its own queue fills up", "bound", "own", ErrQueueFull, false, 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t, 1, nil).nodes[0]
				gate := &scriptedGate{n: n, full: []string{"", c.first, c.last}}
				n.opts.Router.AttachGate(gate)
				own := n.bindQueue(topic.Spec{Name: "own", Overflow: topic.RejectPublish})
				bound := n.bindQueue(topic.Spec{Name: "bound", Overflow: topic.RejectPublish})
				once := n.bindQueue(topic.Spec{Name: "once", DedupWindow: 1})
				client := n.connect("c", 0, 1)
				m := message.MQTT{Topic: []byte("own"), QoS: 1, User: []record.RecordHeader{{Key: []byte("x-deduplication-header"), Value: []byte("a")}}}
				client.publish(m)
				time.Sleep(time.Millisecond)
				packets := []Incoming{{Message: m, PacketID: 1}}
				must(t, client.s.Publish(packets))
				if p := packets[0]; !errors.Is(p.Err, c.err) || p.Missed != c.missed || gate.refused != c.last || len(gate.full) > 0 {
					t.Errorf("error %v, missed %v, refused by %q, %d admissions left", p.Err, p.Missed, gate.refused, len(gate.full))
				}
				for queue, want := range map[*topic.Topic]int64{own: c.inOwn, bound: c.inBound, once: 1} {
					if got, err := n.store.Live(queue.Shards[0]); got != want || err != nil {
						t.Errorf("%s has %d messages, want %d; %v", queue.Name, got, want, err)
					}
				}
			})
		})
	}
}

// bindQueue creates a queue that gets all MQTT messages.
func (n *node) bindQueue(spec topic.Spec) *topic.Topic {
	spec.Namespace, spec.Partitions, spec.Durable = "/", 1, true
	queue, err := n.topics.Create(n.t.Context(), spec)
	must(n.t, err)
	must(n.t, n.opts.Router.Bind(n.t.Context(), exchange.Binding{Namespace: "/", Source: access.MQTTExchange, Destination: spec.Name, Key: "#"}))
	return queue
}
