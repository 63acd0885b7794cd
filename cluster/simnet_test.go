package cluster

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// simNet carries the messages about bodies between simNodes.
type simNet struct {
	mu    sync.Mutex
	rand  *rand.Rand
	nodes map[string]map[string]func([]byte) // handlers by node and subject
	bad   bool                               // now: messages are lost, doubled and delayed
	drops func(to, subject string) bool      // may be nil
	// running is held for reading by each handler, so that a node that leaves gets nothing more.
	running sync.RWMutex
}

func (s *simNet) set(bad bool, drops func(to, subject string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bad, s.drops = bad, drops
}

func (s *simNet) publish(from, subject string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, to := range []string{"n1", "n2", "n3"} {
		if to == from || s.drops != nil && s.drops(to, subject) {
			continue
		}
		delays := []time.Duration{time.Millisecond}
		if s.bad {
			late := time.Duration(s.rand.IntN(3000)) * time.Millisecond
			switch s.rand.IntN(16) {
			case 0, 1:
				delays = nil
			case 2:
				delays = append(delays, late)
			case 3:
				delays[0] = late
			default:
				delays[0] = late / 200
			}
		}
		for _, delay := range delays {
			data := bytes.Clone(data)
			time.AfterFunc(delay, func() { s.deliver(to, subject, data) })
		}
	}
}

func (s *simNet) deliver(to, subject string, data []byte) {
	s.running.RLock()
	defer s.running.RUnlock()
	if handle := s.nodes[to][subject]; handle != nil {
		handle(data)
	}
}

func (s *simNet) connect(node string, handlers map[string]func([]byte)) {
	s.running.Lock()
	defer s.running.Unlock()
	s.nodes[node] = handlers
}

// openBodies makes the node serve the bodies on its disk.
func (n *simNode) openBodies() {
	if n.net == nil || n.bodies != nil {
		return
	}
	store, err := openBodyStore(bodyStoreOptions{
		fs: n.disk, dir: bodiesFolder, identity: "sim", limit: cmp.Or(n.bodyLimit, 1<<30), fileBytes: 256 << 10, warnf: n.t.Logf,
	})
	must(n.t, err)
	o, _ := Options{Name: "sim", Node: n.name, Listen: "sim", Logger: seed.Logger(n.t.Logf)}.withDefaults()
	n.bodies = newBodies(&o, n.name, store, func(subject string, data []byte) { n.net.publish(n.name, subject, data) })
	n.net.connect(n.name, n.bodies.handlers())
}

// attachBodies makes the node's replicated log send and read bodies.
func (n *simNode) attachBodies(r *replicatedLog) {
	if n.openBodies(); n.bodies != nil {
		n.bodies.attach(r, func(body []byte) { n.net.publish(n.name, subjectBody, body) })
		r.out.setReplicas([]string{"n1", "n2", "n3"})
	}
}

func (n *simNode) closeBodies() {
	if n.bodies != nil {
		n.net.connect(n.name, nil)
		n.bodies.store.close()
		n.bodies = nil
	}
}
