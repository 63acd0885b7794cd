package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
)

// clustersBesideRelease starts three nodes of the last release, and three of this build.
func clustersBesideRelease(b *testing.B) (clusters [2]*harness.Cluster) {
	released, err := harness.BuildReleased(b.TempDir(), harness.LastRelease)
	must(b, err)
	for i := range clusters {
		clusters[i] = harness.StartCluster(b, harness.ClusterOptions{Idle: true, Args: []string{"--set", "http.pprof=true"}})
		for _, node := range clusters[i].Nodes {
			if i == 0 {
				node.UseBinary(released)
			}
		}
		must(b, clusters[i].Start())
	}
	return clusters
}

// BenchmarkIdleClusterBesideRelease compares the CPU time of idle clusters, in the same seconds.
func BenchmarkIdleClusterBesideRelease(b *testing.B) {
	clusters := clustersBesideRelease(b)
	afterAWhile := func() (spent [2]time.Duration) {
		time.Sleep(30 * time.Second)
		for i, c := range clusters {
			for _, node := range c.Nodes {
				usage, err := node.Usage()
				must(b, err)
				spent[i] += usage.Processor
			}
		}
		return spent
	}
	first := afterAWhile()
	last := first
	for b.Loop() {
		last = afterAWhile()
	}
	b.ReportMetric(float64(last[1]-first[1])/float64(last[0]-first[0]), "of-the-cpu")
}

// BenchmarkSerialStageBesideRelease measures the CPU time that the ordering goroutine of a node
// needs for a small message, with 200 queues and one unconfirmed message for each. More cores do not
// shorten that time, so it limits the cluster's throughput.
func BenchmarkSerialStageBesideRelease(b *testing.B) {
	// The go command compiles pprof on first use, which can take longer than the load runs.
	must(b, exec.Command("go", "tool", "-n", "pprof").Run())
	clusters := clustersBesideRelease(b)
	var seconds, messages [2]float64
	for round := 0; b.Loop(); round++ {
		for turn := range clusters {
			i := (round + turn) % len(clusters)
			s, n := profileOrdering(b, clusters[i].Nodes)
			seconds[i], messages[i] = seconds[i]+s, messages[i]+n
		}
	}
	old, own := seconds[0]/messages[0], seconds[1]/messages[1]
	b.ReportMetric(own*1e6, "serial-µs/msg")
	b.ReportMetric(own/old, "of-the-release")
}

var orderingLine = regexp.MustCompile(`(\d+)ms +\S+ +\S+\(\*orderer\)\.run\n`)

// profileOrdering runs the load, and returns the mean CPU seconds of the nodes' ordering goroutines
// and the messages published in that time. The metric polylog_busy_seconds_total would also count
// the waits for a core.
func profileOrdering(b *testing.B, nodes []*harness.Broker) (seconds, messages float64) {
	var urls []string
	report := []string{"tool", "pprof", "-top", "-unit=ms", "-nodefraction=0", "-symbolize=none"}
	for _, node := range nodes {
		urls = append(urls, "amqp://guest:guest@"+node.AMQP+"/")
		report = append(report, "http://"+node.HTTP+"/debug/pprof/profile?seconds=10")
	}
	published := func() (n float64) {
		for _, node := range nodes {
			n += admin.Metric(node, "polylog_amqp_published_total")
		}
		return n
	}
	var load sync.WaitGroup
	defer load.Wait()
	before := published()
	load.Go(func() {
		flags := "bench amqp -queues 200 -producers 200 -consumers 200 -confirm-window 1 -size 200 -seconds 15 -url "
		if output, status, err := (harness.Command{Args: strings.Fields(flags + strings.Join(urls, ","))}).Run(b.Context()); err != nil || status != 0 {
			b.Errorf("the load failed: %v\n%s", err, output)
		}
	})
	must(b, harness.Await(patience, "the load", func() error {
		if n := published() - before; n < 1000 {
			return fmt.Errorf("%v messages were published", n)
		}
		return nil
	}))
	pprof := exec.Command("go", report...)
	pprof.Env = append(pprof.Environ(), "PPROF_TMPDIR="+b.TempDir())
	before, began := published(), time.Now()
	table, err := pprof.Output()
	must(b, err)
	rate := (published() - before) / time.Since(began).Seconds()
	found := orderingLine.FindSubmatch(table)
	if found == nil {
		b.Fatalf("the profile lacks the ordering goroutine:\n%s", table)
	}
	millis, err := strconv.ParseFloat(string(found[1]), 64)
	must(b, err)
	return millis / 1000 / float64(len(nodes)), 10 * rate
}
