// Package racetest tests that concurrent operations are serializable. It pauses one node's
// operation before each of its commits, and runs another node's operation there. The result must
// match some serial order, so a test lists only the operations, without expected results.
package racetest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Race describes a test as lists of steps, separated by semicolons. A step is a verb with
// arguments. It runs on the slow node, unless it belongs to Quick or begins with "there". The step
// "wait 1s" lets time pass. Slow and Quick may have alternatives, separated by bars.
type Race struct {
	Before string // must not fail
	Slow   string // one step
	Quick  string // runs while Slow is paused
	After  string // shows the state, and repeats background work that a conflict may have aborted
	// Ends, if set, is the expected result of After's last step in every order. It is needed when the
	// serial result itself depends on the transaction's condition.
	Ends string
	// OnlyFirst pauses only the first proposal. One reason is that synctest hangs if a paused proposal
	// holds a sync.Mutex that another goroutine waits for.
	OnlyFirst bool
}

// Steps maps verbs to one node's operations. Results are compared as text, and all errors are
// equal. A step is retried after logstore.ErrConflict.
type Steps map[string]func(words []string) any

// Open starts a node on a store. Its name is "slow" or "quick".
type Open func(t *testing.T, store *logstore.Store, name string) Steps

// Or returns the error if there is one, and otherwise the result.
func Or(result any, err error) any {
	if err != nil {
		return err
	}
	return result
}

func ErrorOf(_ any, err error) error { return err }

// Run plays each pair of alternatives in a subtest.
func Run(t *testing.T, open Open, races ...Race) {
	for _, r := range races {
		for slow := range strings.SplitSeq(r.Slow, " | ") {
			for quick := range strings.SplitSeq(r.Quick, " | ") {
				t.Run(fmt.Sprintf("%s: %s against %s", r.Before, slow, quick), func(t *testing.T) {
					t.Parallel()
					Race{r.Before, slow, quick, r.After, r.Ends, r.OnlyFirst}.check(t, open)
				})
			}
		}
	}
}

// check expects the slow step to be ordered last, unless it committed something before its pause.
func (r Race) check(t *testing.T, open Open) {
	quick := split(r.Quick)
	serial := make([]string, len(quick)+1) // by the position of the slow step
	inOrder := func(place int) string {
		if serial[place] == "" {
			serial[place] = r.play(t, open, func(p *pair) (slow string, results []string) {
				results = p.doAll(p.quick, quick[:place])
				slow = p.doAll(p.slow, []string{r.Slow})[0]
				return slow, append(results, p.doAll(p.quick, quick[place:])...)
			})
		}
		return serial[place]
	}
	for passed := 0; !t.Failed() && (passed == 0 || !r.OnlyFirst); passed++ {
		var wasHeld, hadEffect bool
		got := r.play(t, open, func(p *pair) (slow string, results []string) {
			_, before := p.store.Hash()
			slow = p.overtake(r.Slow, passed, func() {
				_, now := p.store.Hash()
				wasHeld, hadEffect, results = true, now != before, p.doAll(p.quick, quick)
			})
			return slow, results
		})
		if !wasHeld {
			if passed == 0 {
				t.Error("the slow step proposes nothing")
			}
			return
		}
		isSerial := got == inOrder(len(quick))
		for place := 0; place < len(quick) && hadEffect && !isSerial; place++ {
			isSerial = got == inOrder(place)
		}
		if !isSerial {
			t.Errorf("overtaken at its proposal %d:\n%s\nin serial orders:\n%s", passed+1, got, strings.Join(serial, "\n"))
		}
	}
}

func split(steps string) []string {
	return slices.DeleteFunc(strings.Split(steps, "; "), func(s string) bool { return s == "" })
}

// play returns everything observable of one run.
func (r Race) play(t *testing.T, open Open, race func(*pair) (slow string, quick []string)) (seen string) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{t: t, order: holdingOrder{Order: logtest.New(), passes: -1}}
		p.store = openStore(t, &p.order)
		p.slow = open(t, p.store, "slow")
		synctest.Wait()
		quickStore := openStore(t, p.order.Node())
		p.quick = open(t, quickStore, "quick")
		if results := p.doAll(p.slow, split(r.Before)); slices.Contains(results, failed) {
			t.Fatalf("the steps before the race give %q", results)
		}
		slow, quick := race(p)
		after := p.doAll(p.slow, split(r.After))
		seen = fmt.Sprintf("slow %q, quick %q, after %q, %s", slow, quick, after, census(p.store))
		if r.Ends != "" && len(quick) > 0 && after[len(after)-1] != r.Ends {
			t.Errorf("the last step does not give %q: %s", r.Ends, seen)
		}
	})
	return seen
}

func openStore(t *testing.T, order logstore.Sequencer) *logstore.Store {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 64 << 10, Sequencer: order})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() }) // the test is over
	synctest.Wait()
	return s
}

// keyKind matches the beginning of a key, without the names and ids that follow it.
var keyKind = regexp.MustCompile(`^(([gmpr]|txn|dedup|delay)/)?[a-z-]*`)

// census counts the keys of each kind and the records of each shard, so that leftovers show.
func census(s *logstore.Store) string {
	keys := map[string]int{}
	s.Scan("", func(key string, _ []byte) bool {
		keys[keyKind.FindString(key)]++
		return true
	})
	const shardsMax = 64
	var records []int64
	for sh := range logstore.Shard(shardsMax) {
		if n, err := s.Live(sh); err == nil {
			records = append(records, n)
		}
	}
	slices.Sort(records)
	return fmt.Sprintf("keys %v, records %v", keys, records)
}

// pair is two nodes with one replicated log. The order and the store are the slow node's.
type pair struct {
	t           *testing.T
	order       holdingOrder
	store       *logstore.Store
	slow, quick Steps
}

const failed = "error"

func (p *pair) do(node Steps, step string) string {
	if rest, is := strings.CutPrefix(step, "there "); is {
		node, step = p.quick, rest
	}
	words := strings.Fields(step)
	if d, err := time.ParseDuration(words[len(words)-1]); words[0] == "wait" && err == nil {
		time.Sleep(d)
		return ""
	}
	for {
		result := node[words[0]](words[1:])
		if err, is := result.(error); !is {
			return fmt.Sprint(result)
		} else if !errors.Is(err, logstore.ErrConflict) {
			p.t.Logf("%s: %v", step, err)
			return failed
		}
	}
}

// doAll waits for both nodes to be idle before each step, and after the last.
func (p *pair) doAll(node Steps, steps []string) (results []string) {
	for _, step := range steps {
		synctest.Wait()
		results = append(results, p.do(node, step))
	}
	synctest.Wait()
	return results
}

// overtake runs a step on the slow node. After a given number of proposals, it holds the next one,
// if there is any, and calls meanwhile.
func (p *pair) overtake(step string, passed int, meanwhile func()) (result string) {
	done, held := make(chan struct{}), p.order.holdAfter(passed)
	go func() {
		defer close(done)
		result = p.do(p.slow, step)
	}()
	select {
	case <-done:
	case <-held:
		synctest.Wait()
		meanwhile()
	}
	p.order.release()
	<-done
	synctest.Wait()
	return result
}

// holdingOrder keeps proposals out of the log for a while.
type holdingOrder struct {
	*logtest.Order

	mu     sync.Mutex
	passes int // proposals before the first that is held; negative: all
	held   [][]byte
	holds  chan struct{} // closed with the first held proposal
}

func (o *holdingOrder) holdAfter(passes int) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.passes, o.holds = passes, make(chan struct{})
	return o.holds
}

func (o *holdingOrder) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, proposal := range o.held {
		_ = o.Order.Propose(context.Background(), proposal) // this sequencer never fails
	}
	o.passes, o.held = -1, nil
}

// Propose implements logstore.Sequencer.
func (o *holdingOrder) Propose(ctx context.Context, proposal []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.passes != 0 {
		o.passes--
		return o.Order.Propose(ctx, proposal)
	}
	if o.held = append(o.held, slices.Clone(proposal)); len(o.held) == 1 {
		close(o.holds)
	}
	return nil
}
