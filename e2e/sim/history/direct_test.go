package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/direct"
)

// Half of the messages of a direct flow are large enough for a pack, and a quarter get into one if
// the node is busy and their writer keeps its pace. No client can tell where they are stored, so
// the history watches the files that the nodes open in the bucket.

const (
	// packedSize is the size from which a message goes into a pack.
	packedSize = 4 << 10
	// modestSize is the least size of a message that may go into a pack.
	modestSize = direct.BatchMin
	// uploadHold is a little less than the time after which a node gives up a stalled upload.
	uploadHold = 4800 * time.Millisecond
	// flakyEvery is how many uploads there are for one that fails, with the step "flaky".
	flakyEvery = 4
	// briefRounds are the steps with which a pack is merged and deleted within seconds.
	briefRounds = "set tier.keep=1s; set tier.snapshot_interval=0s"
)

// packs is what the nodes have done in the bucket. It has no lock, because they may be killed.
type packs struct {
	writers map[*sim.Host]*packWriter // the map itself never changes

	uploads, downloads, objects atomic.Int64
	modest                      atomic.Int64 // packs that no write has made by its size
	failures                    atomic.Int64 // of uploads, by the step "flaky"
	isOver                      atomic.Bool  // the clients have ended, so nothing counts any more
}

type packWriter struct {
	node    *harness.Broker
	writing atomic.Pointer[string] // the file of the pack that the node has begun last
	stored  atomic.Int64
	held    chan heldPack // only a fault that waits for one takes it
}

// heldPack is in the bucket, and its node learns that when release is closed.
type heldPack struct {
	file    string
	release chan struct{}
}

func (p *packs) String() string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf(", %d packs, %d modest packs, %d failed uploads, %d reads of packs, %d objects",
		p.uploads.Load(), p.modest.Load(), p.failures.Load(), p.downloads.Load(), p.objects.Load())
}

func (p *packs) count(n *atomic.Int64) {
	if !p.isOver.Load() {
		n.Add(1)
	}
}

func isDirect(f *flow) bool { return f.has("direct") }

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// watchPacks is called before the nodes start.
func (w *world) watchPacks() {
	if !slices.ContainsFunc(w.flows, isDirect) {
		return
	}
	w.packs = &packs{writers: map[*sim.Host]*packWriter{}}
	for _, b := range w.cluster.Nodes {
		w.packs.writers[b.Host()] = &packWriter{node: b, held: make(chan heldPack)}
	}
	sim.WatchOpens(w.bucket, w.noteOpen)
}

// noteOpen runs in a node. An upload creates a file, renames it, and opens its folder for a sync.
func (w *world) noteOpen(h *sim.Host, name string, flags int) {
	p, by := w.packs, w.packs.writers[h]
	parts, creates := strings.Split(name, "/"), flags&os.O_CREATE != 0 // ID/packs/ROUND/PACK
	switch {
	case by == nil || len(parts) < 3:
	case creates && w.script.has("flaky") && w.faulty.Load() && rand.IntN(flakyEvery) == 0:
		if os.Remove(filepath.Join(w.bucket, name)) == nil { // so the rename fails
			p.count(&p.failures)
		}
	case parts[1] == "objects" && creates:
		p.count(&p.objects)
	case parts[1] != "packs":
	case creates:
		name, _, _ = strings.Cut(name, ".partial-")
		by.writing.Store(new(filepath.Join(w.bucket, name)))
		p.count(&p.uploads)
	case len(parts) > 3:
		p.count(&p.downloads)
	default:
		if file := by.writing.Load(); file != nil && exists(*file) && by.writing.CompareAndSwap(file, nil) {
			w.noteStored(by, *file)
		}
	}
}

func (w *world) noteStored(by *packWriter, file string) {
	by.stored.Add(1)
	if info, err := os.Stat(file); err == nil && info.Size() < packedSize {
		w.packs.count(&w.packs.modest)
	}
	w.cue(cuePack, by.node)
	pack := heldPack{file, make(chan struct{})}
	select {
	case by.held <- pack:
		<-pack.release
	default:
	}
}

// addDirect gives most histories with a direct flow short rounds, and some faults of their own.
func (d *drawer) addDirect(length time.Duration) {
	if !slices.ContainsFunc(d.flows, isDirect) {
		return
	}
	if d.IntN(4) > 0 && !d.has("idle") { // a week has too many sweeps
		d.add("set", "tier.keep="+pick(d.Rand, "1s", "1s", "3s", "8s"))
		d.add("set", "tier.snapshot_interval="+pick(d.Rand, "0s", "0s", "5s"))
	}
	if d.IntN(2) == 0 {
		d.add("flaky")
	}
	if d.IntN(2) == 0 {
		d.add("set", "tier.direct_linger="+pick(d.Rand, "1ms", "5ms", "250ms"))
	}
	if d.IntN(3) == 0 {
		d.add("set", "tier.cache=4MiB")
	}
	if d.IntN(6) == 0 {
		way := "revive"
		if d.setting("tier.snapshot_interval") == "0s" {
			way = "restore"
		}
		d.addFault(way, between(d.Rand, 0, length))
	}
	for range d.IntN(4) {
		switch at := between(d.Rand, 0, length); d.IntN(4) {
		case 0:
			d.addFault("local", at)
		case 1:
			d.addFault("sweep", at, cuePack)
		case 2:
			d.addFault(pick(d.Rand, "bucket", "slow-bucket", "hung-bucket", "full-bucket"), at)
		case 3:
			kinds := []string{"power", "pause", "freeze", "drop"}
			if d.nodes > 1 {
				kinds = append(kinds, "mute", "deafen")
			}
			d.addFault(pick(d.Rand, kinds...), at, cuePack)
		}
	}
	d.sort()
}

// writeLocally turns the setting off for a while.
func writeLocally(w *world, f *flow, hold time.Duration) {
	w.repeat("topic set " + f.name + " remote.write=local")
	time.Sleep(hold)
	w.repeat("topic set " + f.name + " remote.write=direct")
}

// sweepBeforeCommit holds a node between an upload and its commit until the pack is deleted. It
// kills the node after the commit, because a merge from its memory would hide a loss.
func sweepBeforeCommit(w *world, b *harness.Broker, hold time.Duration) {
	if w.packs == nil {
		return
	}
	var pack heldPack
	select {
	case pack = <-w.packs.writers[b.Host()].held:
	case <-time.After(cueLimit):
		return
	}
	for end := time.Now().Add(uploadHold); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if !exists(pack.file) && exists(w.bucket) {
			w.note("swept", "a pack of %s is deleted before its commit", b.Name)
			break
		}
	}
	close(pack.release)
	select {
	case <-w.cues[cueConfirm]:
	case <-time.After(followingTime):
	}
	restart((*harness.Broker).Kill)(w, b, hold)
}

// restoreFromBucket lets the broker merge and sweep for a while after a snapshot, and then takes
// all its disks. The snapshot has all messages, because the clients rest.
func restoreFromBucket(w *world, hold time.Duration) {
	if w.bucket == "" || w.script.setting("tier.snapshot_interval") == "0s" { // no snapshot lasts
		return
	}
	w.withoutClients(func() {
		time.Sleep(lastBytes)
		w.repeat("tier snapshot")
		time.Sleep(hold)
		for _, b := range w.cluster.Nodes {
			w.must(wipe(b))
		}
		_, err := w.run("tier", "restore", "-set", "tier.url="+w.bucket, w.cluster.Nodes[0].Dir)
		w.must(err)
		w.restores.Add(1)
		w.must(w.cluster.Start())
		w.repeat("tier adopt -replace")
		w.abandonPublishes()
		w.note("restores", "the snapshot is restored")
	})
}

// checkPacks is called when all clients have ended. Each node must write packs again by then.
func (w *world) checkPacks() {
	if w.packs == nil {
		return
	}
	w.packs.isOver.Store(true)
	const topic = "packed"
	w.repeat("topic create "+topic+" remote.write=direct", "exists")
	w.awaitEqual()
	for _, b := range w.cluster.Nodes {
		w.awaitPacking(b, topic)
	}
	w.repeat("topic delete "+topic, "no topic or queue")
	w.mu.Lock()
	isSkewed := w.wasSkewed(w.began) // a sweep may have stored a time that is an hour ahead
	w.mu.Unlock()
	if w.judges(checkCollected, isSkewed || w.script.setting("tier.keep") == "" || w.script.setting("tier.snapshot_interval") == "") {
		left, _ := filepath.Glob(filepath.Join(w.bucket, "*", "packs", "*", "*")) // the pattern is sound
		w.await("packs", 2*patience, "all packs are deleted", func() error {
			if at := slices.IndexFunc(left, exists); at >= 0 {
				return errors.New(strings.TrimPrefix(left[at], w.bucket) + " is left")
			}
			return nil
		})
	}
	w.await("packs", patience, "the bucket has all that the log needs", func() error {
		_, err := w.command("tier", "check")
		return err
	})
}

// awaitPacking waits for two packs of a node, because the first may only try the bucket.
func (w *world) awaitPacking(b *harness.Broker, topic string) {
	stored := &w.packs.writers[b.Host()].stored
	want := stored.Load() + 2
	w.await("packs", patience, b.Name+" writes packs", func() error {
		return within(resumeLimit, func(ctx context.Context) error {
			v := w.operator(ctx)
			v.node = b
			if err := v.publishConfirmed(topic, strings.Repeat("x", packedSize)); err != nil || stored.Load() >= want {
				return err
			}
			return errors.New("its messages go through the log")
		})
	})
	w.judged(checkPacking)
}

// setting returns the value that the script gives a setting, or "".
func (s script) setting(key string) (value string) {
	for _, st := range s.all("set") {
		if rest, is := strings.CutPrefix(st.arg(0), key+"="); is {
			value = rest
		}
	}
	return value
}

// expectCounted plays a history, whose summary must count each of some things at least once.
func expectCounted(t *testing.T, nodes int, steps string, things ...string) {
	t.Helper()
	o := history{1, nodes, mustParse(t, steps)}.run(t.Context())
	if o.rule != "" || ignoredLine.MatchString(o.log) {
		t.Error(o)
		return
	}
	for _, thing := range things {
		if !regexp.MustCompile(`, [1-9]\d* ` + thing + `,`).MatchString(o.summary) {
			t.Errorf("%s has no %s: %v", steps, thing, o)
		}
	}
}

// Only a stub makes a node read a pack. Without the feature "tier", only a merge makes an object.
func TestDirectRecordsOfEachProtocolAreDownloadedMergedAndCollected(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for _, pair := range [][2]string{{"amqp", "consumer"}, {"amqp10", "session"}, {"mqtt", "amqp10"}, {"kafka", "amqp"}, {"kafka-txn", "worker"}} {
		clients := strings.Repeat("write a "+pair[0]+"; ", 3) + "read a " + pair[1]
		steps := "queue a; with a direct; with a retain; set tier.keep=4s; set tier.snapshot_interval=0s; 2s+300ms rush a; 3s+0s kill n1; "
		expectCounted(t, 1, steps+clients, "packs", "reads of packs", "objects")
	}
}

func TestSmallWritesOfEachProtocolGoDirectOnABusyNode(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	for _, kind := range []string{"amqp", "amqp10", "mqtt", "kafka"} {
		expectCounted(t, 1, "for 12s; queue a; with a direct; set tier.direct_linger=1ms; "+strings.Repeat("write a "+kind+"; ", 3)+"read a amqp", "modest packs")
	}
}

func TestDirectRecordsOutlastTheFaultsOfTheBucketAndARestore(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	const load = "topic a; with a direct; write a amqp; write a kafka-txn; read a consumer; "
	expectCounted(t, 1, load+briefRounds+"; 2s+2s bucket a; 11s+2s full-bucket a; 20s+6s hung-bucket a; 33s+3s slow-bucket a", "packs", "objects")
	// A node has its own packs in memory, so some writer must be on another node than the reader.
	writers := strings.Repeat("write a amqp; ", 4)
	expectCounted(t, 3, load+writers+"1s+300ms rush a; 2s+1s local a; 4s+0s restore", "packs", "reads of packs")
}

func TestDirectRecordsOutlastUploadsThatOftenFail(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	expectCounted(t, 1, "for 15s; flaky; queue a; with a direct; write a amqp; write a kafka-plain; read a amqp; "+briefRounds, "packs", "failed uploads")
}

// The packs are merged after the snapshot, which alone needs them for longer than tier.keep.
func TestDirectRecordsAreRestoredFromASnapshot(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	expectCounted(t, 1, "queue a; with a direct; write a amqp; set tier.keep=20s; 4s+90s revive", "restores", "reads of packs", "objects")
}

// Without the round's condition, this history loses a confirmed message.
func TestDirectRecordsOutlastASweepBetweenUploadAndCommit(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	steps := "queue a; with a direct; " + strings.Repeat("write a amqp; ", 3) + briefRounds
	expectCounted(t, 1, steps+"; 2s+0s sweep n1; 10s+0s sweep n1; 18s+0s sweep n1", "swept")
}
