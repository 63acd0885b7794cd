package tiering

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// largeObjects counts the objects of a directory bucket that have a MiB or more.
func largeObjects(bucket string) (n int) {
	names, _ := filepath.Glob(filepath.Join(bucket, "*", "objects", "*")) // the pattern is valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil && info.Size() >= 1<<20 {
			n++
		}
	}
	return n
}

// The leader dies when an object has just appeared in the bucket, and so mostly before it has read
// the object back and entered it in the manifest.
func TestTieredClusterLosesNothingWhenLeadersDieDuringUploads(t *testing.T) {
	seed.Soak(t)
	sim.Test(t)
	const kills, each = 4, 96
	bucket := t.TempDir()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: harness.EagerTiers(bucket), Args: []string{
		"--set", "cluster.gone_after=3s", "--set", "storage.segment_bytes=1MiB", "--set", "cluster.backlog_bytes=1MiB",
	}})
	must(t, admin.AwaitSettled(c))
	client.CreateTopic(t, c.Nodes[0], "bulk", 1)
	load := traffic.StartLoad(t, c, "orders")
	sent := client.Bodies("bulk", kills*each, 256<<10)
	for round := range slices.Chunk(sent, each) {
		i := slices.Index(c.Nodes, leaderAmong(t, c))
		producer, before := client.UncompressedKafka(t, c.Nodes[(i+1)%len(c.Nodes)]), largeObjects(bucket)
		for _, text := range round {
			producer.Produce(t.Context(), &kgo.Record{Topic: "bulk", Value: []byte(text)}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Errorf("producing: %v", err)
				}
			})
		}
		for until := time.Now().Add(2 * patience); largeObjects(bucket) == before; time.Sleep(time.Millisecond) {
			if time.Now().After(until) {
				t.Fatal("the leader uploads nothing")
			}
		}
		must(t, c.Nodes[i].Kill())
		must(t, producer.Flush(t.Context()))
		producer.Close()
		load.AwaitMore(t, 20)
		must(t, c.Nodes[i].Start())
		must(t, admin.AwaitSettled(c))
		client.AwaitRemote(t, c.Nodes[i], "bulk")
	}
	load.Stop()
	must(t, c.AwaitEqual(patience))

	// A node without its disk copies the manifest, and none of the history.
	history := int64(len(sent) * len(sent[0]))
	t.Logf("the bucket has %d MiB of objects for %d MiB of records", bytesIn(bucket, "")>>20, history>>20)
	for _, b := range c.Nodes {
		await(t, b.Name+" to drop its copies", func() error {
			if n := bytesIn(b.Dir, ".seg"); n > history/5 {
				return fmt.Errorf("its segments have %d bytes", n)
			}
			return nil
		})
	}
	lost := c.Nodes[1]
	must(t, errors.Join(lost.Kill(), os.RemoveAll(lost.Dir), lost.Start()))
	if n := bytesIn(lost.Dir, ".seg"); n > history/5 {
		t.Errorf("the node has joined with %d bytes of segments", n)
	}
	must(t, admin.AwaitSettled(c))
	for _, b := range c.Nodes {
		client.ExpectFetched(t, b, "bulk", 0, sent)
	}
	load.Check(t, lost)
	must(t, c.AwaitEqual(patience))
	for _, b := range c.Nodes {
		must(t, b.Stop())
		admin.CheckLog(t, b)
	}
}
