package faults

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// flipByte inverts a bit of a file, which a running broker may have open.
func flipByte(name string, at int64) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b := []byte{0}
	if _, err := f.ReadAt(b, at); err != nil {
		return err
	}
	b[0] ^= 0x20
	_, err = f.WriteAt(b, at)
	return err
}

// damageMessage flips a byte of a message in a node's log, and returns the file.
func damageMessage(t *testing.T, b *harness.Broker, text string) string {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(b.Dir, "*.seg"))
	for _, name := range names {
		content, _ := os.ReadFile(name)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			must(t, flipByte(name, int64(at)))
			return name
		}
	}
	t.Fatalf("no segment of %s has %.20q", b.Dir, text)
	return ""
}

// Without the scrub, these tests decide who meets the damage first.
var smallSegments = []string{"--set", "storage.segment_bytes=256KiB", "--set", "storage.scrub_rate=0"}

// storeOrders stores 600 messages in batches of at most 50, and returns them.
func storeOrders(t *testing.T, b *harness.Broker) (orders []string) {
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	for i := range 600 {
		orders = append(orders, fmt.Sprintf("order-%04d %s", i, strings.Repeat(".", 1500)))
	}
	for batch := range slices.Chunk(orders, 50) {
		client.PublishConfirmed(t, conn, "orders", batch...)
	}
	return orders
}

func TestASingleNodeTellsOfDamageAndTheRepairNamesTheQueue(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Args: smallSegments})
	orders := storeOrders(t, b)
	damageMessage(t, b, orders[320])
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	must(t, ch.Qos(20, 0, false))
	ds, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	// The broker chooses where the damaged batch begins, and reads it only for a consumer with
	// credit. So the consumer acknowledges all that comes, until its channel is closed.
	sound := 0
	for d := client.Arrival(t, ds); d.DeliveryTag != 0; d = client.Arrival(t, ds) {
		if string(d.Body) != orders[sound] {
			t.Fatalf("delivery %d is %.10q", sound, d.Body)
		}
		must(t, d.Ack(false))
		sound++
	}
	why := client.Arrival(t, closed)
	for _, want := range []string{"log is damaged", "orders", fmt.Sprintf("base offset %d:", sound)} {
		if !strings.Contains(why.Reason, want) {
			t.Errorf("after %d messages the consumer is told %v, which lacks %q", sound, why, want)
		}
	}
	if status, text := admin.Get(b, "/healthz"); status != http.StatusServiceUnavailable || !strings.Contains(text, "check -repair") {
		t.Errorf("/healthz says %d %s", status, text)
	}
	if status, text := admin.Get(b, "/healthz?damage=ignore"); status != http.StatusOK {
		t.Errorf("the liveness probe gets %d %s", status, text)
	}
	admin.AwaitAPI(t, b, "overview", `"kind":"damage"`, "check -repair")
	must(t, b.Ready())
	if !regexp.MustCompile(`"level":"error".*log is damaged`).MatchString(b.Log()) {
		t.Error("the damage is not logged as an error")
	}
	must(t, b.Stop())
	if out := admin.Output(t, "check", "-repair", b.Dir); !strings.Contains(out, `lost queue "orders" in vhost "/", offset`) {
		t.Errorf("the repair says %s", out)
	}
	must(t, b.Start())
	if n := client.Ready(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders"); n < 250 {
		t.Errorf("%d messages are left after the repair", n)
	}
}

// No node has a sound log, and each message is sound on two of them.
func TestMembersHealEachOtherAndANewNodeGetsASoundCopy(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: smallSegments})
	orders := storeOrders(t, c.Nodes[0])
	must(t, c.AwaitEqual(patience))
	for i, b := range c.Nodes {
		damageMessage(t, b, orders[100+200*i])
	}
	client.ExpectFetched(t, c.Nodes[0], "orders", 0, orders)
	admin.AwaitMetric(t, "polylog_log_healed_files_total", 1, c.Nodes[0])
	// A node reads the head of a queue by itself, and would heal damage there before it sends a copy.
	damageMessage(t, c.Nodes[0], orders[420])

	third := c.Nodes[2]
	must(t, admin.AwaitTolerance(1, c.Nodes...))
	must(t, third.Stop())
	must(t, os.WriteFile(filepath.Join(third.Dir, "restoring"), nil, 0o600)) // it needs a copy, and keeps its vote
	must(t, third.Start())
	if !regexp.MustCompile(`rejected the log copy from node '\w+': corrupt data`).MatchString(third.Log()) {
		t.Error("the node has not refused a copy")
	}
	client.ExpectConsumed(t, client.DialAMQP(t, third), "orders", orders)
	admin.AwaitMetric(t, "polylog_log_healed_files_total", 0, third)
}

func TestAMemberThatHasLostASegmentTakesACopy(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: smallSegments[:2]})
	orders, b := storeOrders(t, c.Nodes[0]), c.Nodes[1]
	must(t, c.AwaitEqual(patience))
	must(t, os.Truncate(damageMessage(t, b, orders[100]), 1000))
	awaitStatusText(t, c.Nodes[0], "the log of node 'n2' is damaged")
	must(t, harness.Await(2*patience, "a copy", func() error {
		if !strings.Contains(b.Log(), "copied the log of node") {
			return errors.New("there is none yet")
		}
		return b.Ready()
	}))
	client.ExpectConsumed(t, client.DialAMQP(t, b), "orders", orders)
}

// flipAnywhere flips a random byte in the segments, the checkpoints or the order of a node.
func flipAnywhere(w *chaosWorld, b *harness.Broker) error {
	w.faulty.mu.Lock()
	r := rand.New(rand.NewPCG(w.flips.Uint64(), 0))
	w.flipped = true
	w.faulty.mu.Unlock()
	segments, _ := filepath.Glob(filepath.Join(b.Dir, "*.seg"))
	checkpoints, _ := filepath.Glob(filepath.Join(b.Dir, "*.ckpt"))
	order, _ := filepath.Glob(filepath.Join(b.Dir, "order/jetstream/*/*/*/msgs/*.blk"))
	names := slices.Concat(segments, segments, segments, checkpoints, order)
	if len(names) == 0 {
		return nil // the node is waiting for a copy
	}
	name := names[r.IntN(len(names))]
	if strings.Contains(name, "/_js_/") && !w.mayDamageRaftLog(b) {
		return nil
	}
	content, err := os.ReadFile(name)
	if used := len(bytes.TrimRight(content, "\x00")); used > 0 {
		at := r.IntN(used)
		w.t.Logf("%s: byte %d of %d in %s is flipped", b.Name, at, used, filepath.Base(name))
		err = flipByte(name, int64(at))
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) {
		return nil // the node has removed or shortened the file meanwhile
	}
	return err
}

// mayDamageRaftLog admits only the first node that asks. A running node does not notice such
// damage, and a cluster that starts with two damaged Raft logs waits for its operator by design.
func (w *chaosWorld) mayDamageRaftLog(b *harness.Broker) bool {
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	w.damagedRaft = cmp.Or(w.damagedRaft, b)
	return w.damagedRaft == b
}

// awaitScrubs waits until each node has verified its whole log since the last flip, and healed it.
func (w *chaosWorld) awaitScrubs() {
	if !w.flipped {
		return
	}
	const passes = "polylog_log_scrubs_total"
	var before []float64
	for _, b := range w.c.Nodes {
		before = append(before, admin.Metric(b, passes))
	}
	for i, b := range w.c.Nodes {
		err := harness.Await(4*patience, b.Name+" to heal its log", func() error {
			n, damaged := admin.Metric(b, passes), admin.Metric(b, "polylog_log_damaged_files")
			if before[i] = min(before[i], n); n < before[i]+2 || damaged != 0 { // a restart counts from 0
				return fmt.Errorf("it has %v damaged files after %v passes", damaged, n)
			}
			return nil
		})
		if err != nil {
			w.t.Error(err)
		}
	}
}

// The clients and the checks are those of the chaos test.
func TestFlippedBytesAreHealed(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	r := seed.Rand(t)
	var s script
	for at := 2 * time.Second; at < 40*time.Second; at += time.Duration(500+r.IntN(2500)) * time.Millisecond {
		f := fault{at: at, hold: 100 * time.Millisecond, kind: "flip", who: fmt.Sprint("n", 1+r.IntN(3))}
		if r.IntN(8) == 0 {
			f.kind = "rot"
		}
		s = append(s, f)
	}
	chaosRun(t, r, s)
}
