package tiering

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// These benchmarks measure the figures of docs/operate/disaster-recovery.md. Run them with
// -benchtime 1x. The bucket is the first S3 server that E2E_S3 names, or else a directory.

const uploadedMetric = "polylog_tier_uploaded_bytes_total"

func snapshotEnv(b *testing.B, interval string) []string {
	env := []string{"POLYLOG_TIER_URL=" + b.TempDir()}
	if len(harness.S3Servers()) > 0 {
		env = benchS3(b).Env()
	}
	return append(env, "POLYLOG_TIER_SNAPSHOT_INTERVAL="+interval)
}

// produceSteadily sends records at fixed times, and returns the latencies of their confirms.
func produceSteadily(b *testing.B, broker *harness.Broker, records, size int, gap time.Duration) []time.Duration {
	c := client.Kafka(b, broker, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.AllowAutoTopicCreation(),
		kgo.ProducerLinger(0), kgo.MaxBufferedBytes(64<<20))
	defer c.Close()
	client.Produce(b, c, &kgo.Record{Topic: "load"})
	value, latencies, began := make([]byte, size), make([]time.Duration, records), time.Now()
	rand.Read(value)
	for i := range records {
		time.Sleep(time.Until(began.Add(time.Duration(i) * gap)))
		sent := time.Now()
		c.Produce(b.Context(), &kgo.Record{Topic: "load", Value: value}, func(_ *kgo.Record, err error) {
			if latencies[i] = time.Since(sent); err != nil {
				b.Error(err)
			}
		})
	}
	must(b, c.Flush(b.Context()))
	return latencies
}

// watchStandby reports the standby's highest age and memory while work runs.
func watchStandby(b *testing.B, s *admin.Standby, work func()) {
	var age, memory float64
	var watcher sync.WaitGroup
	done := make(chan struct{})
	watcher.Go(func() {
		for {
			age, memory = max(age, s.Age().Seconds()), max(memory, s.Metric("process_resident_memory_bytes"))
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	defer func() {
		close(done)
		watcher.Wait()
		b.ReportMetric(age, "s-max-age")
		b.ReportMetric(memory/(1<<20), "MiB-standby")
	}()
	work()
}

// BenchmarkStandbyLoss measures the most that a disaster would lose at 5 MB/s.
func BenchmarkStandbyLoss(b *testing.B) {
	env := snapshotEnv(b, "10s")
	broker, standby := harness.Start(b, harness.Options{Alone: true, Env: env}), admin.StartStandby(b, env)
	watchStandby(b, standby, func() { produceSteadily(b, broker, b.N*30_000, 10_000, 2*time.Millisecond) })
}

// BenchmarkStandbyLatency compares the p99 confirm latency at 5 MB/s with and without snapshots.
// The two brokers take turns.
func BenchmarkStandbyLatency(b *testing.B) {
	disk := os.TempDir()
	if _, err := os.Stat("/dev/shm"); err == nil { // a real bucket does not compete for the broker's disk
		b.Setenv("TMPDIR", "/dev/shm")
	}
	env, p99 := snapshotEnv(b, "10s"), [2][]float64{}
	b.Setenv("TMPDIR", disk)
	for turn := range 6 * b.N {
		broker := harness.Start(b, harness.Options{Alone: true, Env: [][]string{nil, env}[turn%2]})
		all := produceSteadily(b, broker, 11_000, 10_000, 2*time.Millisecond)[1000:] // two intervals
		slices.Sort(all)
		p99[turn%2] = append(p99[turn%2], all[len(all)*99/100].Seconds()*1000)
		must(b, broker.Kill())
	}
	b.Logf("p99 in ms: %.2f without snapshots, %.2f with them", p99[0], p99[1])
	traffic.ReportMedian(b, p99[0], "ms-without")
	traffic.ReportMedian(b, p99[1], "ms-with")
}

// BenchmarkStandbyUploads compares the uploads with a traffic of 100 KiB/s.
func BenchmarkStandbyUploads(b *testing.B) {
	for _, sessions := range []int{0, 100_000} {
		b.Run(fmt.Sprint("sessions=", sessions), func(b *testing.B) {
			env := snapshotEnv(b, "1s")
			broker, standby := harness.Start(b, harness.Options{Alone: true, Env: env}), admin.StartStandby(b, env)
			createSessions(b, broker, sessions)
			standby.AwaitCurrent()
			before, records := admin.Metric(broker, uploadedMetric), b.N*850 // a little more than a full piece
			watchStandby(b, standby, func() { produceSteadily(b, broker, records, 10<<10, 100*time.Millisecond) })
			standby.AwaitCurrent()
			b.ReportMetric((admin.Metric(broker, uploadedMetric)-before)/float64(records*10<<10), "times-the-traffic")
			must(b, broker.Stop())
			checkpoints, err := filepath.Glob(filepath.Join(broker.Dir, "*.ckpt"))
			must(b, err)
			info, err := os.Stat(slices.Max(checkpoints))
			must(b, err)
			b.ReportMetric(float64(info.Size())/(1<<20), "MiB-checkpoint")
		})
	}
}

// createSessions leaves offline MQTT sessions with one subscription each.
func createSessions(b *testing.B, broker *harness.Broker, n int) {
	const workers = 50
	var all sync.WaitGroup
	for first := range workers {
		all.Go(func() {
			for i := first; i < n && !b.Failed(); i += workers {
				l, err := client.DialMQTT(nil, broker.MQTT, fmt.Sprint("device", i), wire.V5)
				if err == nil {
					err = l.Subscribe(fmt.Sprint("commands/", i), 1)
					l.Reset()
				}
				if err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// BenchmarkStandbyPromotion measures the time from killing a standby with 5 GB to the first
// confirm. It needs 15 GB of disk.
func BenchmarkStandbyPromotion(b *testing.B) {
	env := snapshotEnv(b, "10s")
	broker, standby := harness.Start(b, harness.Options{Alone: true, Env: env}), admin.StartStandby(b, env)
	client.Declare(b, client.OpenChannel(b, client.DialAMQP(b, broker)), "jobs", nil)
	watchStandby(b, standby, func() {
		produceSteadily(b, broker, 10_000, 500_000, 0)
		standby.AwaitCurrent()
	})
	b.ReportMetric(standby.Metric("polylog_standby_snapshot_bytes")/1e9, "GB")
	must(b, broker.Kill())
	began := time.Now()
	standby.Kill()
	promoted := harness.Start(b, harness.Options{Alone: true, Dir: standby.Dir, Env: env})
	client.PublishConfirmed(b, client.DialAMQP(b, promoted), "jobs", "first")
	b.ReportMetric(time.Since(began).Seconds(), "s-to-confirm")
}

// BenchmarkStandbyCluster measures the standby's age after a leader change with 500 MB, and then
// the time of a failover to three nodes.
func BenchmarkStandbyCluster(b *testing.B) {
	env := snapshotEnv(b, "10s")
	c, standby := harness.StartCluster(b, harness.ClusterOptions{Env: env}), admin.StartStandby(b, env)
	client.Declare(b, client.OpenChannel(b, client.DialAMQP(b, c.Nodes[0])), "jobs", nil)
	produceSteadily(b, c.Nodes[0], 1000, 500_000, 0)
	standby.AwaitCurrent()
	standby.AwaitCurrent() // the first wait may end with the snapshot of a long upload
	const downloaded = "polylog_standby_downloaded_bytes_total"
	before := standby.Metric(downloaded)
	watchStandby(b, standby, func() {
		must(b, admin.Leader(b, c).Kill())
		standby.AwaitCurrent()
	})
	b.ReportMetric((standby.Metric(downloaded)-before)/1e6, "MB-downloaded")
	for _, node := range c.Nodes {
		if !node.Ended() {
			must(b, node.Kill())
		}
		must(b, os.RemoveAll(node.Dir))
	}
	began := time.Now()
	standby.Kill()
	must(b, os.Rename(standby.Dir, c.Nodes[0].Dir))
	must(b, c.Start())
	client.PublishConfirmed(b, client.DialAMQP(b, c.Nodes[0]), "jobs", "first")
	b.ReportMetric(time.Since(began).Seconds(), "s-to-confirm")
}
