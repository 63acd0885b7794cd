package session

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestUntilReadTopicsAreLookedAtOnlyAfterAChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, nil).nodes[0]
		kept, err := n.topics.Create(t.Context(), topic.Spec{
			Namespace: "/", Name: "t", Partitions: 1, Config: map[string]string{topic.ConfigAckPolicy: "until-read"},
		})
		must(t, err)
		expectRestAt := func(want ...int64) {
			t.Helper()
			time.Sleep(3500 * time.Millisecond)
			var held []int64
			must(t, n.Readers([]*topic.Topic{kept}, func(_ *topic.Topic, _ int, at int64, _ topic.Reader) { held = append(held, at) }))
			if !slices.Equal(slices.Compact(held), want) {
				t.Errorf("the sessions hold the topic at %d, want %d", held, want)
			}
			if marked := n.untilRead.takeMarked(); len(marked) > 0 {
				t.Errorf("%d idle topics are still looked at", len(marked))
			}
		}
		source := n.connect("source", 0, 0)
		source.publish(message.MQTT{Topic: []byte("t/a"), QoS: 1})
		expectRestAt()
		for i, filter := range []string{"t/other", "+/other"} {
			c := n.connect("reader", 0, 0)
			c.subscribe(Subscription{Filter: filter, QoS: 1})
			expectRestAt(int64(i + 1))
			source.publish(message.MQTT{Topic: []byte("t/a"), QoS: 1})
			expectRestAt(int64(i + 2))
			c.close()
		}
		source.close()
	})
}
