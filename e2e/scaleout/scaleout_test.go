package scaleout

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

const (
	plain, direct = "plain", "direct"

	linkKilobits = 8000
	// With larger messages, one on each lane would occupy a plain topic for most of a run.
	largeBytes = 64 << 10
	directMin  = "tier.direct_min=32KiB" // each large message goes direct
	// A snapshot would keep packs from being collected.
	collecting = "tier.keep=6s tier.snapshot_interval=0"

	// A modest producer sends so many bytes at a time, in messages of smallBytes. No such write goes
	// direct by itself.
	modestBytes  = 16 << 10
	modestLinger = 100 * time.Millisecond

	smallBytes  = 1 << 10
	smallRounds = 51 // short rounds expose both topics to the same noise
)

var (
	loadTime = flag.Duration("load", 30*time.Second, "how long each topic is written to")
	runs     = flag.Int("runs", 3, "how many runs each figure is the median of")
	further  = flag.String("set", "", "further settings of the nodes, as NAME=VALUE with commas between")

	must = client.Must

	errNoPack = errors.New("there is none")
)

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

func TestScaleOut(t *testing.T) {
	seed.Soak(t)
	t.Setenv("NO_PROXY", "*") // the nodes and the mock are not on the loopback
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	defer table.Flush()
	fmt.Fprintln(table, "load\tnodes\ttopic\tMiB/s\tto three\tdirect %\tlog/byte\tCPU ms/MiB\tpeak MiB\tuploaded/byte\tPUT/GiB\tGET/GiB\tDELETE/GiB\t")
	t.Run("kafka", func(t *testing.T) { compareSizes(t, table, "kafka", kafkaLanes(largeBytes, 0), largeBytes) })
	t.Run("queues", func(t *testing.T) { compareSizes(t, table, "queues", queueLanes, largeBytes) })
	t.Run("modest", func(t *testing.T) {
		compareSizes(t, table, "modest", kafkaLanes(smallBytes, modestLinger), modestBytes)
	})
	fmt.Fprintln(table, "Log, CPU and peak memory are the highest of any node.")
	t.Run("small", func(t *testing.T) {
		t.Run("3", func(t *testing.T) {
			t.Run(direct, func(t *testing.T) { compareSmallCommits(t, table) })
		})
	})
	t.Run("paced", func(t *testing.T) {
		for _, linger := range []time.Duration{25 * time.Millisecond, 250 * time.Millisecond} {
			t.Run(fmt.Sprint(linger), func(t *testing.T) { measurePaced(t, table, linger) })
		}
	})
}

// compareSizes writes a row for each size of cluster and each kind of topic.
func compareSizes(t *testing.T, table io.Writer, name string, connect load, size int) {
	ofThree := map[string]float64{}
	for _, nodes := range []int{3, 6, 9} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			for _, mode := range []string{plain, direct} {
				t.Run(mode, func(t *testing.T) {
					rate, costs := medianRun(t, nodes, mode, connect, size)
					if nodes == 3 {
						ofThree[mode] = rate
					}
					ratio := "-"
					if ofThree[mode] > 0 {
						ratio = fmt.Sprintf("%.2f", rate/ofThree[mode])
					}
					fmt.Fprintf(table, "%s\t%d\t%s\t%.2f\t%s\t%s\t\n", name, nodes, mode, rate, ratio, costs)
				})
			}
		})
	}
}

// medianRun measures several clusters in turn, and returns the run with the median rate.
func medianRun(t *testing.T, nodes int, mode string, connect load, size int) (rate float64, costs string) {
	type result struct {
		rate  float64
		costs string
	}
	all := make([]result, *runs)
	for i := range all {
		if !t.Run(fmt.Sprint(i+1), func(t *testing.T) { all[i].rate, all[i].costs = measure(t, nodes, mode, connect, size) }) {
			t.FailNow()
		}
	}
	slices.SortFunc(all, func(a, b result) int { return cmp.Compare(a.rate, b.rate) })
	return all[len(all)/2].rate, all[len(all)/2].costs
}

// measure returns the MiB/s of a new throttled cluster, and the table's cells for its costs.
func measure(t *testing.T, nodes int, mode string, connect load, size int) (rate float64, costs string) {
	settings := collecting
	if mode == direct {
		settings += " " + directMin
	}
	c, s3 := start(t, nodes, settings)
	lanes := connect(t, c, mode)
	drive(t, lanes, 1, 0) // all clients connect before the measurement
	if mode == direct {   // a new cluster writes through the log until all nodes have read the bucket
		must(t, harness.Await(client.Patience, "the first pack", func() error {
			drive(t, lanes[:1], largeBytes, 0)
			if s3.uploaded.Load() < largeBytes {
				return errNoPack
			}
			return nil
		}))
	}
	var before []usage
	for i, b := range c.Nodes {
		before = append(before, usageOf(t, b))
		must(t, c.Net.Throttle(i, linkKilobits))
	}
	puts, gets, deletes := s3.puts.Load(), s3.gets.Load(), s3.deletes.Load()
	share := directShare(t, c)
	messages, seconds := drive(t, lanes, size, *loadTime)
	written := messages * float64(size)
	mib, gib := written/(1<<20), written/(1<<30)
	requests := fmt.Sprintf("%.2f\t%.0f\t%.0f\t%.0f", float64(s3.uploaded.Load())/written,
		float64(s3.puts.Load()-puts)/gib, float64(s3.gets.Load()-gets)/gib, float64(s3.deletes.Load()-deletes)/gib)
	var most usage
	for i, b := range c.Nodes {
		u := usageOf(t, b)
		most.logged = max(most.logged, u.logged-before[i].logged)
		most.Processor = max(most.Processor, u.Processor-before[i].Processor)
		most.Peak = max(most.Peak, u.Peak)
	}
	return mib / seconds, fmt.Sprintf("%.0f\t%.3f\t%.0f\t%d\t%s", share(), most.logged/written, float64(most.Processor/time.Millisecond)/mib, most.Peak>>20, requests)
}

// compareSmallCommits writes to a plain and a direct topic in turns, and reports the medians.
func compareSmallCommits(t *testing.T, table io.Writer) {
	c, _ := start(t, 3, collecting)
	connect := kafkaLanes(smallBytes, 0)
	topics := [2][]lane{connect(t, c, plain), connect(t, c, direct)}
	drive(t, slices.Concat(topics[:]...), 1, 0)
	var rates [2][]float64
	var ratios []float64
	for round := range smallRounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			messages, seconds := drive(t, topics[i], smallBytes, *loadTime/smallRounds)
			rates[i] = append(rates[i], messages/seconds)
		}
		ratios = append(ratios, rates[1][round]/rates[0][round])
	}
	fmt.Fprintf(table, "Small commits a second on three unthrottled nodes: plain %.0f, direct %.0f, ratio %.2f (%.2f to %.2f).\n",
		median(rates[0]), median(rates[1]), median(ratios), slices.Min(ratios), slices.Max(ratios))
}

// start starts a cluster in namespaces. Each node reaches the bucket by the link of its clients.
func start(t *testing.T, nodes int, settings string) (*harness.Cluster, *mockS3) {
	o := harness.ClusterOptions{Nodes: nodes, Apart: true, Idle: true, Env: new(harness.S3Server).Env()}
	o.Env = append(o.Env, "POLYLOG_TIER_REGION="+harness.S3Region)
	for setting := range strings.FieldsSeq(settings + " " + strings.ReplaceAll(*further, ",", " ")) {
		o.Args = append(o.Args, "--set", setting)
	}
	c, s3 := harness.StartCluster(t, o), new(mockS3)
	must(t, c.Alone)
	for i, b := range c.Nodes {
		b.Setenv("POLYLOG_TIER_ENDPOINT", s3.listen(t, c.Net.Outside(i)))
	}
	must(t, c.Start())
	must(t, admin.AwaitSettled(c))
	return c, s3
}

// usage is what a node has used since its start.
type usage struct {
	harness.Usage
	logged float64 // bytes written to its log
}

func usageOf(t *testing.T, b *harness.Broker) usage {
	u, err := b.Usage()
	must(t, err)
	logged, err := admin.ReadMetric(b, "polylog_log_written_bytes_total")
	must(t, err)
	return usage{u, logged}
}
