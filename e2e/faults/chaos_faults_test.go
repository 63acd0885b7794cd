package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// Faults come as a script: what happens to whom, when, and for how long. A script is a text, so
// that one that showed a fault is kept by copying it:
//
//	1s+4s kill leader; 6s+10s pause n2; 8s+2s isolate order
//
// The nodes are n1, n2, n3; leader is the node that leads the cluster when the fault begins, order
// the one whose server leads the order, other one that does neither. A node that something else has
// befallen already is passed over for the next. Faults may overlap.
//
// A fault that ends in "alone" (9s+5s kill n1 alone) waits until the cluster has healed from all
// earlier ones, and lasts until the other nodes have served clients. The script's clock stands
// still meanwhile. The cluster also heals before and after a wipe, because Raft replaces a voter
// only while the others are there.
//
// Faults without a weight are drawn only for sick nodes (chaos_sick_test.go). No clock jumps,
// because namespaces of time leave the time of day alone.
type fault struct {
	at, hold  time.Duration
	kind, who string
	alone     bool
}

func (f fault) String() string {
	s := fmt.Sprintf("%v+%v %s %s", f.at, f.hold, f.kind, f.who)
	if f.alone {
		s += " alone"
	}
	return s
}

// script is faults in the order of their beginnings.
type script []fault

func (s script) String() string {
	var all []string
	for _, f := range s {
		all = append(all, f.String())
	}
	return strings.Join(all, "; ")
}

func parseScript(text string) (s script, err error) {
	for part := range strings.SplitSeq(text, ";") {
		var f fault
		words := strings.Fields(part)
		f.alone = len(words) == 4 && words[3] == "alone"
		if len(words) != 3 && !f.alone {
			return nil, fmt.Errorf("%q is no fault: it is like 1s+4s kill n1", part)
		}
		at, hold, _ := strings.Cut(words[0], "+")
		var errs [2]error
		f.at, errs[0] = time.ParseDuration(at)
		f.hold, errs[1] = time.ParseDuration(hold)
		if err := errors.Join(errs[:]...); err != nil {
			return nil, err
		}
		f.kind, f.who = words[1], words[2]
		if faultKinds[f.kind].begin == nil {
			return nil, fmt.Errorf("%q: there is no fault of this kind", part)
		}
		s = append(s, f)
	}
	return s, nil
}

// faultKind is how a fault begins and ends, and how it is drawn.
type faultKind struct {
	least, most time.Duration // how long it is held when it is drawn
	weight      int           // how often it is drawn
	cuts        bool          // it needs a network of its own
	downs       bool          // the node does not count for a majority meanwhile
	begin       func(w *chaosWorld, i int) (end func() error, err error)
}

var faultKinds = map[string]faultKind{
	"kill": {500 * time.Millisecond, 7 * time.Second, 5, false, true, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Nodes[i].Begin, w.c.Nodes[i].Kill()
	}},
	"stop": {100 * time.Millisecond, 2 * time.Second, 2, false, true, func(w *chaosWorld, i int) (func() error, error) {
		b := w.c.Nodes[i]
		starting := b.Ready() != nil
		err := b.Stop()
		if err != nil && starting { // one that is told to end while it waits for the others says that it could not start
			w.t.Logf("while it was not ready: %v", err)
			err = nil
		}
		return b.Begin, err
	}},
	"pause": {time.Second, 15 * time.Second, 4, false, true, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Nodes[i].Resume, w.c.Nodes[i].Pause()
	}},
	// A machine that has no time for its node.
	"crawl": {2 * time.Second, 6 * time.Second, 2, false, false, func(w *chaosWorld, i int) (func() error, error) {
		return w.ration(w.c.Nodes[i], 80*time.Millisecond, 20*time.Millisecond), nil
	}},
	"starve": {10 * time.Second, 25 * time.Second, 0, false, false, func(w *chaosWorld, i int) (func() error, error) {
		return w.ration(w.c.Nodes[i], 570*time.Millisecond, 30*time.Millisecond), nil
	}},
	// The node's syncs take long or never end, or its writes hang too.
	"slow": {10 * time.Second, 30 * time.Second, 0, false, false, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Nodes[i].SlowDisk(time.Duration(200+w.fork().IntN(1800)) * time.Millisecond)
	}},
	"hang":   {4 * time.Second, 25 * time.Second, 0, false, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Nodes[i].HangDisk() }},
	"freeze": {4 * time.Second, 25 * time.Second, 0, false, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Nodes[i].FreezeDisk() }},
	// The node's link to the others carries 1 to 10 Mbit/s.
	"thin": {10 * time.Second, 25 * time.Second, 0, true, false, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Net.Thin(i, 1000+w.fork().IntN(9000))
	}},
	"busy": {2 * time.Second, 5 * time.Second, 1, false, false, func(w *chaosWorld, _ int) (func() error, error) {
		dir := w.t.TempDir()
		return background(func(ctx context.Context) error {
			f, err := os.Create(filepath.Join(dir, "busy"))
			if err != nil {
				return err
			}
			defer f.Close() // nobody reads it
			for b := make([]byte, 4<<20); ctx.Err() == nil; {
				if _, err := f.WriteAt(b, 0); err != nil {
					return err
				}
				if err := f.Sync(); err != nil {
					return err
				}
			}
			return nil
		}), nil
	}},
	"isolate": {time.Second, 9 * time.Second, 4, true, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Net.Isolate(i) }},
	// The others do not hear the node, or it does not hear them.
	"mute":   {time.Second, 8 * time.Second, 2, true, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Net.Mute(i) }},
	"deafen": {time.Second, 8 * time.Second, 2, true, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Net.Deafen(i) }},
	// Between the node and the next one; both hear the third.
	"sever":  {time.Second, 9 * time.Second, 3, true, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Net.Sever(i, w.next(i)) }},
	"oneway": {time.Second, 8 * time.Second, 2, true, true, func(w *chaosWorld, i int) (func() error, error) { return w.c.Net.Cut(i, w.next(i)) }},
	// The node's disk is full, and then has room again.
	"fill": {time.Second, 9 * time.Second, 3, false, true, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Nodes[i].FillDisk()
	}},
	// A byte of the node's log flips while the node runs, or while it is down.
	"flip": {100 * time.Millisecond, time.Second, 3, false, false, func(w *chaosWorld, i int) (func() error, error) {
		return func() error { return nil }, flipAnywhere(w, w.c.Nodes[i])
	}},
	"rot": {500 * time.Millisecond, 3 * time.Second, 1, false, true, func(w *chaosWorld, i int) (func() error, error) {
		b := w.c.Nodes[i]
		return b.Begin, errors.Join(b.Kill(), flipAnywhere(w, b))
	}},
	// A bit flips in any file of the node, which restarts and so reads its files again.
	"decay": {500 * time.Millisecond, 3 * time.Second, 0, false, true, func(w *chaosWorld, i int) (func() error, error) {
		return w.c.Nodes[i].Begin, decay(w, w.c.Nodes[i])
	}},
	// The node dies, and comes back with an empty disk.
	"wipe": {500 * time.Millisecond, 7 * time.Second, 2, false, true, func(w *chaosWorld, i int) (func() error, error) {
		b := w.c.Nodes[i]
		return b.Begin, errors.Join(b.Kill(), os.RemoveAll(b.Dir))
	}},
	// All nodes at once.
	"blackout": {200 * time.Millisecond, 2 * time.Second, 1, false, true, func(w *chaosWorld, _ int) (func() error, error) {
		var err error
		for _, b := range w.c.Nodes {
			err = errors.Join(err, b.Kill())
		}
		return func() error {
			var err error
			for _, b := range w.c.Nodes {
				err = errors.Join(err, b.Begin())
			}
			return err
		}, err
	}},
}

// ration stops a node and lets it run, in turns.
func (w *chaosWorld) ration(b *harness.Broker, stopped, running time.Duration) (end func() error) {
	return background(func(ctx context.Context) error {
		for ctx.Err() == nil {
			if err := b.Pause(); err != nil {
				return err
			}
			w.pause(ctx, stopped)
			if err := b.Resume(); err != nil {
				return err
			}
			w.pause(ctx, running)
		}
		return nil
	})
}

// fork returns a source of random numbers for one fault.
func (w *chaosWorld) fork() *rand.Rand {
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	return rand.New(rand.NewPCG(w.flips.Uint64(), 0))
}

// background runs f until the function that it returns is called.
func background(f func(ctx context.Context) error) (end func() error) {
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	return func() error { stop(); return <-done }
}

func (w *chaosWorld) next(i int) int { return (i + 1) % len(w.c.Nodes) }

// drawScript draws faults for about so long.
func drawScript(r *rand.Rand, length time.Duration) (s script) {
	var kinds []string
	for name, k := range faultKinds {
		for range k.weight {
			kinds = append(kinds, name)
		}
	}
	slices.Sort(kinds)
	between := func(a, b time.Duration) time.Duration {
		return (a + time.Duration(r.Int64N(int64(b-a)))).Round(10 * time.Millisecond)
	}
	draw := func(at time.Duration) fault {
		kind := kinds[r.IntN(len(kinds))]
		k := faultKinds[kind]
		hold := between(k.least, k.most)
		if r.IntN(2) == 0 {
			hold = between(k.least, (k.least+k.most)/2)
		}
		return fault{at, hold, kind, []string{"n1", "n2", "n3", "leader", "leader", "order", "other"}[r.IntN(7)], false}
	}
	for at := between(500*time.Millisecond, 2*time.Second); at < length-4*time.Second; {
		f := draw(at)
		f.hold = min(f.hold, length-at)
		f.alone = slices.Contains(losses, f.kind) && r.IntN(3) == 0
		s = append(s, f)
		end := f.at + f.hold
		if f.hold > 2*time.Second && f.kind != "blackout" && r.IntN(3) == 0 { // another one within it, or beyond its end
			g := draw(between(f.at, end))
			if g.kind != "blackout" {
				if f2 := faultKinds[f.kind]; f2.downs && faultKinds[g.kind].downs {
					g.hold = min(g.hold, 4*time.Second) // there is no majority meanwhile
				}
				s = append(s, g)
				end = max(end, g.at+g.hold)
			}
		}
		at = end
		if r.IntN(4) > 0 {
			at += between(500*time.Millisecond, 5*time.Second)
		}
	}
	return s
}

// faulty is which faults a node has now.
type faulty struct {
	mu  sync.Mutex
	has map[int]string
}

// victim returns the node that a fault befalls; -1: there is none left.
func (w *chaosWorld) victim(who string) int {
	leader, order := -1, -1
	w.faulty.mu.Lock()
	defer w.faulty.mu.Unlock()
	for i, b := range w.c.Nodes {
		if w.faulty.has[i] != "" || leader >= 0 {
			continue
		}
		if s, err := b.Status(); err == nil {
			for j, other := range w.c.Nodes {
				if other.Name == s.Leader {
					leader = j
				}
				if strings.HasPrefix(s.Order.Leader, other.Name+"-") {
					order = j
				}
			}
		}
	}
	first := 0
	switch who {
	case "leader":
		first = max(leader, 0)
	case "order":
		first = max(order, 0)
	case "other":
		for first == leader || first == order {
			first++
		}
	default:
		first = slices.IndexFunc(w.c.Nodes, func(b *harness.Broker) bool { return b.Name == who })
	}
	for k := range w.c.Nodes {
		if i := (first + k) % len(w.c.Nodes); w.faulty.has[i] == "" {
			return i
		}
	}
	return -1
}

func TestFaultScriptsAreReadAsTheyAreWritten(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		s := drawScript(rand.New(rand.NewPCG(seed, 0)), time.Minute)
		got, err := parseScript(s.String())
		if err != nil || got.String() != s.String() {
			t.Fatalf("%s became %s (%v)", s, got, err)
		}
	}
}
