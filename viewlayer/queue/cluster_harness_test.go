package queue

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// crowd is several nodes, each with its own store, that follow one order.
type crowd struct {
	t      *testing.T
	order  *logtest.Order
	clock  *atomic.Int64
	ids    *atomic.Int64
	epoch  uint64
	after  func(time.Duration) <-chan time.Time // of the nodes that start from now on
	bucket bucket.Bucket                        // of the nodes that start from now on
	nodes  map[string]*stand
	ends   map[string]func() // of what runs beside a node

	disks map[string]*vfs.Mem
	// rested is the timer of each rest from dispatch on append, for the nodes that start from now on. Without it
	// the first rest lasts for ever, and all messages are taken.
	rested <-chan time.Time
	// timesCooldowns gives those rests ordinary timers instead.
	timesCooldowns bool
	// suspect is the node that the others take for failed or slow, or nil.
	suspect atomic.Pointer[provisional.Suspect]
	// orderOf, if set, gives each node that starts from now on its access to the order.
	orderOf func(node string) logstore.Sequencer
}

func newCrowd(t *testing.T, names ...string) *crowd {
	c := &crowd{t: t, order: logtest.New(), clock: &atomic.Int64{}, ids: &atomic.Int64{}, nodes: map[string]*stand{}, ends: map[string]func(){}}
	c.after, c.disks = time.After, map[string]*vfs.Mem{}
	c.clock.Store(1_700_000_000_000)
	for _, n := range names {
		c.start(n)
	}
	return c
}

// dispatchOnAppend has the nodes that start from now on ask for assigned messages without a rest.
func (c *crowd) dispatchOnAppend() *crowd {
	rested := make(chan time.Time)
	close(rested)
	c.rested = rested
	return c
}

// start starts a node with an empty disk, which takes in the whole order, and gives it the next
// epoch.
func (c *crowd) start(name string) *stand {
	c.t.Helper()
	c.disks[name] = vfs.NewMem()
	var order logstore.Sequencer = c.order
	if c.orderOf != nil {
		order = c.orderOf(name)
	}
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: c.disks[name], SegmentBytes: 1 << 20, Sequencer: order, Bucket: c.bucket, Memory: scarceMemory()})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { store.Close() }) // the test is over
	s := &stand{t: c.t, store: store}
	c.epoch++
	epoch := c.epoch
	s.clock.Store(c.clock.Load())
	s.topics = topic.Open(topic.Options{Store: store, Now: s.now, NewID: func() topic.ID { return topic.ID([]byte(fmt.Sprintf("%016d", c.ids.Add(1)))) }})
	c.passed(s)
	timer, rested := c.after, c.rested
	after := func(d time.Duration) <-chan time.Time {
		if d == onAppendCooldown && !c.timesCooldowns {
			return rested
		}
		return timer(d)
	}
	if s.v, err = Open(context.Background(), Options{
		Store: store, Topics: s.topics, Router: routerOf(c.t, s.topics), Node: name, Epoch: epoch, Shared: true, Now: s.now, After: after, Go: func(f func()) { go f() }, Logger: seed.Logger(c.t.Logf),
		Suspects: func() []provisional.Suspect {
			if s := c.suspect.Load(); s != nil && s.Node != name {
				return []provisional.Suspect{*s}
			}
			return nil
		},
	}); err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := s.v.Follow(ctx); !errors.Is(err, context.Canceled) && !errors.Is(err, logstore.ErrClosed) {
			c.t.Errorf("following on node %s: %v", name, err)
		}
	}()
	c.ends[name] = func() { cancel(); <-done }
	c.t.Cleanup(c.ends[name])
	c.nodes[name] = s
	return s
}

// kill ends a node without a word: its store takes part in nothing more.
func (c *crowd) kill(name string) (node string, epoch uint64) {
	c.t.Helper()
	s := c.nodes[name]
	c.ends[name]()
	s.store.Close() // nobody looks at it any more
	delete(c.nodes, name)
	return s.v.node, s.v.epoch
}

// passed waits until a node has applied what is in the order now.
func (c *crowd) passed(s *stand) {
	c.t.Helper()
	_, err := s.store.Commit(context.Background(), logstore.Txn{If: []logstore.Condition{logstore.KeyAbsent("there is none")}})
	c.t.Helper()
	s.check(err)
}

// dead tells that an epoch has ended, which every node has heard by now.
func (c *crowd) dead(node string, epoch uint64) func(string, uint64) bool {
	for _, s := range c.nodes {
		c.passed(s)
	}
	return func(n string, e uint64) bool { return n == node && e == epoch }
}

// quickly fails the test if f takes long.
func quickly(t *testing.T, what string, f func() error) error {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- f() }()
	select {
	case err := <-done:
		return err
	case <-time.After(2 * time.Minute):
		t.Fatalf("%s does not return", what)
		return nil
	}
}

// body takes the message that must come with this body, which may take a moment to be known here.
func (s *stand) body(queue string, h *Holder, body string) (g got) {
	s.t.Helper()
	seed.Await(s.t, "message "+body, func() (ok bool) { g, ok = s.tryGet(queue, h); return ok })
	if g.body != body {
		s.t.Fatalf("got %+v, want %s", g, body)
	}
	return g
}
