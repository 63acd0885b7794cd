package session

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A publish with QoS 0 returns when its keys are visible, which is before its record can be read.
func TestASubscriptionKnowsOfAMessageThatIsNotWrittenYet(t *testing.T) {
	t.Parallel()
	large := message.MQTT{Topic: []byte("t"), Payload: fmt.Appendf(nil, "%0*d", inlineMax, 2), Retain: true}
	small := message.MQTT{Topic: []byte("t"), Payload: []byte("2"), Retain: true}
	for name, c := range map[string]struct {
		before, filter string // of the subscriptions before and after the publish
		publish        message.MQTT
		want           string
	}{
		"it gets a large retained one":           {"other", "t", large, "[2]"},
		"it gets a retained one once, in order":  {"t", "t", small, "[2]"},
		"a wildcard does not get an earlier one": {"other", "#", reading("t", 2, 0), "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var isSlow atomic.Bool
				n := &node{t: t, disk: vfs.NewMem()}
				(&testCluster{t: t, nodes: []*node{n}, fault: func(op vfs.Op) error {
					if op.Kind == vfs.OpWrite && isSlow.Swap(false) {
						time.Sleep(time.Second)
					}
					return nil
				}}).start()
				publisher, subscriber := n.connect("publisher", 0, 10), n.connect("subscriber", 0, 10)
				publisher.subscribe(Subscription{Filter: "#"}) // the feeds run already
				publisher.publish(reading("t", 1, 1))
				subscriber.subscribe(Subscription{Filter: c.before})
				synctest.Wait()
				isSlow.Store(true)
				publisher.publish(c.publish)
				subscriber.subscribe(Subscription{Filter: c.filter})
				time.Sleep(2 * time.Second)
				expect(t, "the subscriber's messages", subscriber.drain(), c.want)
			})
		})
	}
}
