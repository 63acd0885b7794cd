package session

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

func TestMembersThatLeaveAtOnceKeepWhatWasReturned(t *testing.T) {
	t.Parallel()
	const filter = "$share/g/a"
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			node := newTestCluster(t, 1, nil).nodes[0]
			source := node.connect("source", 0, 0)
			// Each member's window takes one message, so the returned one has to wait.
			var members []*client
			for i, name := range []string{"ann", "bob", "cid"} {
				c := node.connect(name, Forever, 1)
				c.subscribe(Subscription{Filter: filter, QoS: 1})
				source.publish(message.MQTT{Topic: []byte("a"), Payload: []byte{'0' + byte(i)}, QoS: 1})
				synctest.Wait()
				members = append(members, c)
			}
			members[2].s.Close(0, false)
			synctest.Wait()

			var leaving sync.WaitGroup
			for _, c := range members[:2] {
				leaving.Go(func() { c.unsubscribe(filter) })
			}
			leaving.Wait()
			got := append(members[0].drain(), members[1].drain()...)
			slices.Sort(got)
			expect(t, "the members' messages", got, "[0 1 2]")
			for _, c := range members[:2] {
				c.s.Close(0, false)
			}
			source.close()
		})
	}
}
