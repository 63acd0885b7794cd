package mqtt

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestLowestOffsetFollowsTheSlowestSubscriberOnAnyNode(t *testing.T) {
	clusterScene(t, func(t *testing.T, c *cluster) {
		a, b := c.nodes[0], c.nodes[1]
		queue, err := a.topics.Create(t.Context(), topic.Spec{
			Namespace: "/", Name: "t", Partitions: 1,
			Config: map[string]string{topic.ConfigAckPolicy: "until-read"},
		})
		must(t, err)
		expect := func(want string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			var offsets []int64
			must(t, a.sessions.Readers([]*topic.Topic{queue}, func(_ *topic.Topic, _ int, offset int64, _ topic.Reader) {
				offsets = append(offsets, offset)
			}))
			offset, subscribed := int64(0), len(offsets) > 0
			if subscribed {
				offset = slices.Min(offsets)
			}
			equal(t, "offset, subscribed, sessions", fmt.Sprint(offset, subscribed, a.sessions.Subscribers(queue)), want)
		}
		b.connect("elsewhere").subscribe("tt/#", 1)
		expect("0 false 0")
		b.connect("idle").subscribe("t/other", 1).subscribe("+/other", 1)
		a.publish(series("t/a=%d", 1, 2)...)
		expect("2 true 1")

		for i, filter := range []string{"t/#", "+/a", "$share/g/t/a"} {
			start := 2 + 3*i
			b.connect("slow", persistent).subscribe(filter, 1).drop()
			a.publish(series("t/a=%d", 1, 3)...)
			expect(fmt.Sprint(start, true, 2))
			slow := b.connect("slow", persistent)
			slow.send(ack(wire.PUBACK, slow.take()[0].id))
			expect(fmt.Sprint(start+1, true, 2))
			slow.drop()
			expect(fmt.Sprint(start+1, true, 2))
			b.connect("slow").drop()
			expect(fmt.Sprint(start+3, true, 1))
		}
	})
}
