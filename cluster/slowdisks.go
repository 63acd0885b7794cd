package cluster

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// Every JetStream operation takes several sequential syncs, during which it barely responds. On
// slow disks, retrying after a fixed timeout would only add load. Each JetStream timeout is
// therefore extended by a multiple of the sync latency that the nodes' watchdogs measure.

const (
	slowSyncTTL = 10 * time.Second
	// slowWarning is the sync latency from which the status shows a warning.
	slowWarning = 250 * time.Millisecond

	// These constants are the numbers of sequential syncs that each step may need. A follower syncs
	// each Raft entry separately, so it falls a few syncs behind the leader.
	syncsPerBody     = 3
	syncsPerQuery    = 4
	syncsPerResend   = 8
	syncsPerWrite    = 12
	syncsPerConsumer = 10
)

// slowDisks tracks the recent sync latencies of all nodes. A nil slowDisks reports no slow disks.
type slowDisks struct {
	hangsAfter time.Duration

	mu    sync.Mutex
	waits []diskWait // oldest first
}

type diskWait struct {
	node   string
	waited time.Duration
	at     time.Time
}

// note records how long a node has been waiting for its disk. A disk that hangs does not count as
// slow, because waiting longer for it would not help.
func (s *slowDisks) note(node string, waited time.Duration) {
	if s == nil || waited <= 0 {
		return
	}
	hangs, now := waited >= s.hangsAfter, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits = slices.DeleteFunc(s.waits, func(w diskWait) bool {
		return now.Sub(w.at) >= slowSyncTTL || w.node == node && (hangs || w.waited <= waited)
	})
	if !hangs {
		s.waits = append(s.waits, diskWait{node, waited, now})
	}
}

// times returns how long a number of syncs take on the slowest disk. It is 0 if all disks are fast.
func (s *slowDisks) times(syncs time.Duration) time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var slowest time.Duration
	for _, w := range s.waits {
		if time.Since(w.at) < slowSyncTTL {
			slowest = max(slowest, w.waited)
		}
	}
	return syncs * slowest
}

// isOnly reports whether a node's disk is slow, and no other is.
func (s *slowDisks) isOnly(node string) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	own, other := false, false
	for _, w := range s.waits {
		if time.Since(w.at) < slowSyncTTL {
			own, other = own || w.node == node, other || w.node != node
		}
	}
	return own && !other
}

func (s *slowDisks) of(node string) (slowest time.Duration) {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.waits {
		if w.node == node && time.Since(w.at) < slowSyncTTL {
			slowest = max(slowest, w.waited)
		}
	}
	return slowest
}

func (s *slowDisks) warnings(members []Member) (warnings []string) {
	for _, m := range members {
		if took := s.of(m.Name); took >= slowWarning {
			warnings = append(warnings, fmt.Sprintf("the disk of node '%s' is slow: a sync took at least %v "+
				"within the last %v", m.Name, took.Truncate(time.Millisecond), slowSyncTTL))
		}
	}
	return warnings
}
