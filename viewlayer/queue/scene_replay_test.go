package queue

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A cluster scene shows each transaction that changes the state of a message, and the node that
// proposed it. Requests, turns and lost races are left out, because they depend on the schedule.

// replay is an extra store that applies the replicated log one transaction at a time.
type replay struct {
	*logtest.Order
	store     *logstore.Store
	proposers sync.Map    // the node, by proposal
	next      chan string // a receive applies the next transaction, and yields its proposer

	applied int
	states  map[int64]string // of the messages, by offset
	isOpen  bool             // the dispatch config
}

// proposer is a node's access to the order.
type proposer struct {
	*logtest.Order
	node  string
	noted *sync.Map
}

func (p proposer) Propose(ctx context.Context, proposal []byte) error {
	p.noted.Store(string(proposal), p.node)
	return p.Order.Propose(ctx, proposal)
}

func newReplay(c *crowd) *replay {
	r := &replay{Order: c.order, next: make(chan string), states: map[int64]string{}}
	c.orderOf = func(node string) logstore.Sequencer { return proposer{c.order, node, &r.proposers} }
	var err error
	if r.store, err = logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Sequencer: r}); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { r.store.Close() })
	return r
}

func (r *replay) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	return r.Order.Follow(ctx, after, func(seq uint64, proposal []byte) error {
		node, _ := r.proposers.Load(string(proposal))
		select {
		case r.next <- fmt.Sprint(node):
			return deliver(seq, proposal)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// transactions describes the transactions since its last call.
func (s *clusterScene) transactions() (lines []string) {
	r := s.replay
	for end := r.Len(); r.applied < end; r.applied++ {
		node := <-r.next
		synctest.Wait()
		wasOpen, changes := r.isOpen, s.changes()
		if r.isOpen = r.store.IsDispatchConfigOpen(s.shard); len(changes) == 0 {
			continue
		}
		if wasOpen && !r.isOpen {
			changes = append(changes, "desk closed")
		}
		lines = append(lines, node+" commits: "+strings.Join(changes, ", "))
	}
	return lines
}

// changes lists what the last replayed transaction did to the queue's messages.
func (s *clusterScene) changes() []string {
	r := s.replay
	next, err := r.store.Next(s.shard)
	if err != nil {
		return nil // the queue is not declared yet
	}
	owners := s.owners(&stand{t: s.t, store: r.store, v: s.first.v})
	added, changed := map[int64]string{}, map[int64]string{}
	for o := range next {
		if r.states[o] == "" {
			added[o], r.states[o] = "appended", "ready"
		}
		state := cmp.Or(owners[o], "ready")
		if live, _ := r.store.LiveBetween(s.shard, o, o+1); live == 0 {
			state = "deleted"
		}
		if state != r.states[o] {
			changed[o], r.states[o] = state, state
		}
	}
	return append(listByState(added), listByState(changed)...)
}

// owners returns the states of the messages that a store's index lists, by offset.
func (s *clusterScene) owners(at *stand) map[int64]string {
	owners := map[int64]string{}
	for _, e := range at.indexRecords() {
		for _, r := range e.Ranges {
			for o := r[0]; o < r[0]+r[1]; o++ {
				if live, _ := at.store.LiveBetween(s.shard, o, o+1); live == 0 {
					continue
				}
				if owners[o] != "" {
					s.t.Errorf("the index lists message %d twice", o)
				}
				owners[o] = cmp.Or(map[string]string{"claim": e.Node + " claims"}[e.Kind], e.Kind)
			}
		}
	}
	return owners
}

func listByState(states map[int64]string) (list []string) {
	offsets := map[string][]int64{}
	for _, o := range slices.Sorted(maps.Keys(states)) {
		offsets[states[o]] = append(offsets[states[o]], o)
	}
	for _, state := range slices.Sorted(maps.Keys(offsets)) {
		list = append(list, fmt.Sprint(state, " ", offsets[state]))
	}
	return list
}
