package scaleout

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	ways "github.com/polylog-broker/polylog/logstore/direct"
)

var pace = flag.Int("pace", 1000, "messages of 1 KiB that each producer of the load paced sends in a second")

// sumOf adds a metric over all nodes.
func sumOf(t *testing.T, c *harness.Cluster, name string) (sum float64) {
	for _, b := range c.Nodes {
		n, err := admin.ReadMetric(b, name)
		must(t, err)
		sum += n
	}
	return sum
}

// directShare returns a function that says which percentage of the bytes has gone direct since.
func directShare(t *testing.T, c *harness.Cluster) func() float64 {
	read := func() (uploaded, all float64) {
		for w := range (ways.Tally{}) {
			n := sumOf(t, c, fmt.Sprintf("polylog_tier_direct_bytes_total{way=%q}", ways.Way(w)))
			if all += n; ways.Way(w) == ways.Uploaded {
				uploaded = n
			}
		}
		return uploaded, all
	}
	uploadedBefore, allBefore := read()
	return func() float64 {
		uploaded, all := read()
		return 100 * (uploaded - uploadedBefore) / max(all-allBefore, 1)
	}
}

// measurePaced has producers send at a steady rate to three unthrottled nodes, whatever their
// confirms do. The nodes have the default tier.direct_min.
func measurePaced(t *testing.T, table io.Writer, linger time.Duration) {
	const packs = "polylog_tier_packs_total"
	c, _ := start(t, 3, fmt.Sprint(collecting, " tier.direct_linger=", linger))
	createTopic(t, c, direct)
	var producers []*kgo.Client
	for p := range int32(laneCount) {
		producers = append(producers, newProducer(t, c, modestLinger))
		client.Produce(t, producers[p], client.Record(direct, p, "")) // it connects before the measurement
	}
	must(t, harness.Await(client.Patience, "the first pack", func() error {
		client.Produce(t, producers[0], client.Record(direct, 0, string(make([]byte, 300<<10))))
		if sumOf(t, c, packs) == 0 {
			return errNoPack
		}
		return nil
	}))
	var shares, puts, late []float64
	for range *runs {
		share, before, began := directShare(t, c), sumOf(t, c, packs), time.Now()
		var all sync.WaitGroup
		for p, producer := range producers {
			all.Go(func() { sendPaced(t, producer, int32(p), began) })
		}
		all.Wait()
		took := time.Since(began)
		shares, late = append(shares, share()), append(late, (took-*loadTime).Seconds())
		puts = append(puts, (sumOf(t, c, packs)-before)/took.Seconds()/float64(len(c.Nodes)))
	}
	fmt.Fprintf(table, "Paced producers with packs of %v: %.0f %% direct, %.1f packs a second on a node, the last confirm after %.1f s.\n",
		linger, median(shares), median(puts), median(late))
}

// sendPaced returns when all messages of the load's time are confirmed.
func sendPaced(t *testing.T, producer *kgo.Client, partition int32, began time.Time) {
	ctx, cancel := context.WithTimeout(t.Context(), *loadTime+2*client.Patience)
	defer cancel()
	body := make([]byte, smallBytes)
	rand.Read(body)
	var failed atomic.Int64
	for i := range int(loadTime.Seconds() * float64(*pace)) {
		if early := time.Until(began.Add(time.Duration(i) * time.Second / time.Duration(*pace))); early > 10*time.Millisecond {
			time.Sleep(early)
		}
		producer.Produce(ctx, &kgo.Record{Topic: direct, Partition: partition, Value: body}, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.Add(1)
			}
		})
	}
	if err := producer.Flush(ctx); err != nil || failed.Load() > 0 {
		t.Errorf("partition %d: %d messages have failed: %v", partition, failed.Load(), err)
	}
}
