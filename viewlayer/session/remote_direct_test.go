package session

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/internal/packtest"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// withDirect runs a test on two nodes, of which the first writes the topic "a" to packs.
func withDirect(t *testing.T, test func(n coldNode, other *node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := buckettest.NewFaulty(buckettest.NewMemory())
		n, other := &node{t: t, disk: vfs.NewMem()}, &node{t: t, disk: vfs.NewMem()}
		(&testCluster{t: t, nodes: []*node{n, other}, order: logtest.New(), bucket: b}).start()
		packtest.Start(n.store)
		_, err := n.topics.Create(t.Context(), topic.Spec{
			Namespace: "/", Name: "a", Partitions: 1, AckPolicy: topic.Retain, Durable: true,
			Config: map[string]string{topic.ConfigRemoteWrite: "direct"},
		})
		must(t, err)
		test(coldNode{node: n, bucket: b, source: n.connect("source", 0, 0)}, other)
	})
}

func largeReading(n int, qos uint8) message.MQTT {
	return message.MQTT{Topic: []byte("a/x"), Payload: fmt.Appendf(nil, "%0*d", packtest.Large, n), QoS: qos}
}

func TestAnotherNodeDeliversPackedMessagesWithoutAPause(t *testing.T) {
	for name, prefix := range map[string]string{"own": "", "shared": "$share/g/"} {
		t.Run(name, func(t *testing.T) {
			withDirect(t, func(n coldNode, other *node) {
				c := other.connect("live", 0, 0)
				c.subscribe(Subscription{Filter: prefix + "+/x", QoS: 1})
				for i := range 30 { // together they exceed the cache
					n.source.publish(largeReading(i, uint8(i%2)))
					expect(n.t, "while the clock stands still", c.drain(), fmt.Sprint([]int{i}))
				}
				expect(n.t, "downloads", other.store.RemoteStats().Downloads, "30")
				n.bucket.Set(buckettest.Hang, buckettest.Get)
				n.source.publish(largeReading(1, 0))
				n.source.publish(reading("a/x", 2, 0))
				n.source.publish(largeReading(3, 1))
				n.outage(c)
				expect(n.t, "after the outage", c.drain(), "[1 2 3]")
			})
		})
	}
}

func TestOnlyItsPublisherWaitsForAnUpload(t *testing.T) {
	withDirect(t, func(n coldNode, _ *node) {
		n.source.subscribe(Subscription{Filter: "a/x", QoS: 1})
		n.bucket.Set(buckettest.Hang)
		go n.source.publish(largeReading(3, 1))
		time.Sleep(time.Second)
		begun, c := time.Now(), &client{t: n.t}
		var err error
		c.s, _, err = n.Connect(Request{Namespace: "/", ClientID: "dying", Sink: c, Will: new(largeReading(2, 1))})
		must(n.t, err)
		c.publish(reading("a/x", 1, 1))
		c.s.Close(0, true)
		expect(n.t, "a small message and a will", n.source.drain(), "[1 2]")
		expect(n.t, "their wait", time.Since(begun), "0s")
		time.Sleep(time.Minute)
		expect(n.t, "the message whose upload has failed", n.source.drain(), "[3]")
	})
}

func TestTheIndexOfOfflineSessionsDownloadsNoPack(t *testing.T) {
	withDirect(t, func(n coldNode, other *node) {
		n.leave("device", "a/x")
		local, noise := other.connect("local", 0, 0), slices.Repeat([]message.MQTT{reading("a/y", 0, 0)}, 2*blockRecords)
		for i := range 3 {
			n.source.publish(slices.Concat(noise, []message.MQTT{largeReading(i, 1)})...)
			local.publish(noise...)
			time.Sleep(2 * indexPause)
		}
		expect(n.t, "downloads", other.store.RemoteStats().Downloads, "0")
		expect(n.t, "the backlog", other.connect("device", 3600, 0).drain(), "[0 1 2]")
	})
}
