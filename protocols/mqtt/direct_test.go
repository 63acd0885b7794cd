package mqtt

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestASlowBucketLeavesTimeForAPing(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		var upload atomic.Int64
		b.store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
			time.Sleep(time.Duration(upload.Load()))
			return "packs/1/", logstore.KeyAbsent("fence"), nil
		}})
		clicks, err := b.topics.Create(t.Context(), topic.Spec{
			Namespace: "/", Name: "clicks", Partitions: 1, AckPolicy: topic.Retain, Config: map[string]string{topic.ConfigRemoteWrite: "direct"},
		})
		must(t, err)
		c, click := b.connect("c", keepAlive(2)), msg("clicks/a="+strings.Repeat("x", 1000), 0)
		play := func(writes int) (waited time.Duration) {
			began := time.Now()
			for range writes {
				c.send(click).take()
			}
			if r := c.send(ping).await(); r.line != "PINGRESP" {
				t.Fatal(r.line)
			}
			return time.Since(began)
		}
		upload.Store(int64(2500 * time.Millisecond))
		if waited := play(5); waited > time.Second {
			t.Errorf("the ping has waited %v", waited)
		}
		upload.Store(0)
		for range 11 {
			time.Sleep(time.Second)
			play(0)
		}
		play(1)
		if next, _ := b.store.Next(clicks.Shards[0]); next != 6 || b.store.LocalFrom(clicks.Shards[0]) != 6 {
			t.Errorf("%d records, which are local from %d", next, b.store.LocalFrom(clicks.Shards[0]))
		}
	}, func(s *setup) { s.bucket = buckettest.NewMemory() })
}
