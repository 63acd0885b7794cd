package session

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// coldNode is a node with a bucket, and with a client that publishes.
type coldNode struct {
	*node
	bucket *buckettest.Faulty
	source *client
	slow   *slowBucket
}

// slowBucket lets each download take so long that the pages before it have left their cache.
type slowBucket struct {
	bucket.Bucket
	on atomic.Bool
}

func (b *slowBucket) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	if b.on.Load() {
		time.Sleep(3 * maintainEvery)
	}
	return b.Bucket.Get(ctx, name, off, p)
}

func withBucket(t *testing.T, test func(n coldNode)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, n := buckettest.NewFaulty(buckettest.NewMemory()), &node{t: t, disk: vfs.NewMem()}
		slow := &slowBucket{Bucket: b}
		(&testCluster{t: t, nodes: []*node{n}, bucket: slow}).start()
		test(coldNode{n, b, n.connect("source", 0, 0), slow})
	})
}

// offload moves a topic's records to objects of at most so many bytes.
func (n coldNode) offload(name string, bytes int64) {
	t, err := n.topics.Find("/", name)
	must(n.t, err)
	for more := true; more; {
		_, more, err = n.store.Offload(n.t.Context(), t.Shards[0], logstore.Offload{Before: math.MaxInt64, MinBytes: 1, MaxBytes: bytes})
		must(n.t, err)
	}
	time.Sleep(3 * maintainEvery) // no page is cached any more
}

// outage lets the bucket hang and then fail in each way. Each time, a message to the local topic b
// must reach the client at once, and nothing else may. Then the bucket works again.
func (n coldNode) outage(c *client) {
	n.t.Helper()
	for _, fault := range []buckettest.Fault{buckettest.Hang, buckettest.Fail, buckettest.Garble, buckettest.Lose} {
		n.bucket.Set(fault)
		time.Sleep(40 * time.Second)
		n.source.publish(reading("b/x", 99, 1))
		expect(n.t, fmt.Sprint("with fault ", fault), c.drain(), "[99]")
	}
	n.bucket.Set(buckettest.None)
	time.Sleep(3 * time.Second)
}

func (n coldNode) leave(id string, filters ...string) {
	c := n.connect(id, 3600, 0)
	for _, filter := range filters {
		c.subscribe(Subscription{Filter: filter, QoS: 1})
	}
	c.close()
}

func TestASessionWaitsOnlyForItsColdTopic(t *testing.T) {
	for name, prefix := range map[string]string{"own": "", "shared": "$share/g/"} {
		t.Run(name, func(t *testing.T) {
			withBucket(t, func(n coldNode) {
				n.leave("device", prefix+"+/x")
				n.source.publish(reading("a/x", 1, 1), reading("a/x", 2, 1))
				n.offload("a", 0)
				n.source.publish(reading("a/x", 3, 1), reading("b/x", 4, 1))
				n.bucket.Set(buckettest.Hang)
				device := n.connect("device", 3600, 0)
				expect(n.t, "the local backlog", device.drain(), "[4]")
				n.outage(device)
				expect(n.t, "the remote backlog", device.drain(), "[1 2 3]")
				expect(n.t, "skipped records", n.skipped.Load(), "0")
			})
		})
	}
}

func TestColdMessagesInFlightAreSentAgain(t *testing.T) {
	for name, prefix := range map[string]string{"own": "", "shared": "$share/g/"} {
		t.Run(name, func(t *testing.T) {
			withBucket(t, func(n coldNode) {
				n.leave("device", prefix+"+/x")
				device := n.connect("device", 3600, 0)
				n.source.publish(reading("a/x", 1, 1), reading("a/x", 2, 1))
				expect(n.t, "in flight", len(device.take()), "2")
				device.close()
				n.offload("a", 0)
				n.source.publish(reading("a/x", 3, 1))
				n.bucket.Set(buckettest.Hang)
				n.connect("device", 3600, 0).close() // the flights that it has set aside stay its own
				device = n.connect("device", 3600, 0)
				n.outage(device)
				expect(n.t, "after the outage", device.drain(), "[1 2 3]")
			})
		})
	}
}

func TestAFeedWaitsForColdRecords(t *testing.T) {
	withBucket(t, func(n coldNode) {
		c := n.connect("live", 0, 0)
		c.subscribe(Subscription{Filter: "+/x", QoS: 1})
		n.source.publish(reading("a/x", 1, 1))
		expect(n.t, "at first", c.drain(), "[1]")
		held, _ := n.topics.Find("/", "a")
		f := n.feeds.find(held.Shards[0])
		f.resting.Store(true) // so that the upload comes before the feed's read
		n.source.publish(reading("a/x", 2, 1))
		n.offload("a", 0)
		n.bucket.Set(buckettest.Hang)
		f.resting.Store(false)
		n.source.publish(reading("a/x", 3, 1))
		n.outage(c)
		expect(n.t, "after the outage", c.drain(), "[2 3]")
	})
}

func TestRetainedMessagesWaitForTheColdBacklogBeforeThem(t *testing.T) {
	withBucket(t, func(n coldNode) {
		n.leave("device", "a/x")
		for i := 1; i <= 2; i++ {
			m := reading("a/x", i, 1)
			m.Retain = true
			n.source.publish(m)
		}
		n.offload("a", 0)
		n.bucket.Set(buckettest.Fail)
		device := n.connect("device", 3600, 0)
		device.subscribe(Subscription{Filter: "a/x", QoS: 1})
		time.Sleep(10 * time.Second)
		expect(n.t, "during the outage", device.drain(), "[]")
		n.bucket.Set(buckettest.None)
		time.Sleep(3 * time.Second)
		expect(n.t, "after it", device.drain(), "[1 2]")
	})
}

func TestRetainedMessagesOfAColdTopicHoldUpNoOthers(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		t.Run(fmt.Sprint("reconnects ", reconnects), func(t *testing.T) {
			withBucket(t, func(n coldNode) {
				retain := func(topic string, value int) {
					m := reading(topic, value, 1)
					m.Retain = true
					n.source.publish(m)
				}
				retain("a/old", 1)
				retain("c/x", 2)
				n.leave("device", "a/x")
				retain("a/x", 3)
				n.offload("a", 0)
				n.bucket.Set(buckettest.Fail)
				device := n.connect("device", 3600, 0)
				device.subscribe(Subscription{Filter: "+/+", QoS: 1})
				time.Sleep(time.Second)
				expect(n.t, "the local retained message", device.drain(), "[2]")
				n.source.publish(reading("a/old", 4, 1))
				if reconnects {
					device.close()
					device = n.connect("device", 3600, 0)
					time.Sleep(time.Second)
					expect(n.t, "the repeated part of the walk", device.drain(), "[2]")
				}
				n.outage(device)
				expect(n.t, "after the outage", device.drain(), "[1 3 4]")
			})
		})
	}
}

func TestDevicesFindTheirMessagesInABacklogThatExceedsTheCache(t *testing.T) {
	withBucket(t, func(n coldNode) {
		n.leave("first", "a/1")
		n.leave("second", "a/2")
		filler := message.MQTT{Topic: []byte("a/other"), Payload: []byte(strings.Repeat("x", 200)), QoS: 1}
		for i := range 3 * blockRecords / 64 {
			var some []message.MQTT
			for range 64 {
				some = append(some, filler)
			}
			if i == 40 {
				some[0], some[1] = reading("a/1", 1, 1), reading("a/2", 2, 1)
			}
			n.source.publish(some...)
		}
		n.offload("a", coldCache/2)
		n.indexes.byShard.Clear() // as after a restart
		n.slow.on.Store(true)
		var downloads []int64
		for i, id := range []string{"first", "second"} {
			time.Sleep(2 * time.Minute) // the caches of pages and blocks are empty
			before := n.store.RemoteStats().DownloadedBytes
			device := n.connect(id, 3600, 0)
			time.Sleep(10 * time.Minute)
			expect(n.t, id, device.drain(), fmt.Sprint([]int{i + 1}))
			downloads = append(downloads, n.store.RemoteStats().DownloadedBytes-before)
		}
		if downloads[1] > downloads[0]/2 {
			n.t.Errorf("the devices have downloaded %v bytes; the second should profit from the summaries", downloads)
		}
	})
}
