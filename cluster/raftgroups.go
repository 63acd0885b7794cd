package cluster

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// This file uses unexported fields of NATS. Tests hold them to the version in go.mod.

// raftGroups returns a server's Raft groups. NATS has no accessor for them, and all its ways to
// step down first wait for locks that a hung write may hold.
func raftGroups(srv *server.Server) []server.RaftNode {
	mu, groups := fieldOf[sync.RWMutex](srv, "rnMu"), fieldOf[map[string]server.RaftNode](srv, "raftNodes")
	if mu == nil || groups == nil {
		return nil
	}
	mu.RLock()
	defer mu.RUnlock()
	return slices.Collect(maps.Values(*groups))
}

// metaNode returns the embedded server's part of the meta group, or nil if its JetStream is off.
func (b *broker) metaNode() server.RaftNode {
	for _, group := range raftGroups(b.srv) {
		if group.Group() == metaGroup {
			return group
		}
	}
	return nil
}

// isReplicaPaused reports whether the stream's replica applies no entries. Raftz tells that too,
// but waits for the disk with the group's lock held, which delays a leader's heartbeats.
func isReplicaPaused(srv *server.Server) bool {
	return slices.ContainsFunc(raftGroups(srv), func(group server.RaftNode) bool {
		mu, paused := fieldOf[sync.RWMutex](group, "RWMutex"), fieldOf[bool](group, "paused")
		if mu == nil || paused == nil || group.Group() == metaGroup {
			return false
		}
		mu.RLock()
		defer mu.RUnlock()
		return *paused
	})
}

// campaignNow is Campaign without its wait of 100 to 800 ms. CampaignImmediately would not do,
// because it also counts the votes of servers with an empty log.
func campaignNow(group server.RaftNode) {
	mu, timer := fieldOf[sync.RWMutex](group, "RWMutex"), fieldOf[*time.Timer](group, "elect")
	if group.Campaign() != nil || mu == nil || timer == nil {
		return
	}
	mu.Lock()
	defer mu.Unlock()
	if *timer != nil {
		(*timer).Reset(0)
	}
}

// hasVoted reports whether the server has voted in the group's present term.
func hasVoted(group server.RaftNode) bool {
	mu, vote := fieldOf[sync.RWMutex](group, "RWMutex"), fieldOf[string](group, "vote")
	if mu == nil || vote == nil {
		return true
	}
	mu.RLock()
	defer mu.RUnlock()
	return *vote != ""
}

// setManaged sets whether a group's leader leaves it to others to add voters, as that of a stream
// does. It reports whether it could.
func setManaged(group server.RaftNode, to bool) bool {
	mu, managed := fieldOf[sync.RWMutex](group, "RWMutex"), fieldOf[bool](group, "managed")
	if mu == nil || managed == nil {
		return false
	}
	mu.Lock()
	defer mu.Unlock()
	*managed = to
	return true
}

// setHadLeader makes a group, which may be nil, believe that it has met a leader since its start.
func setHadLeader(group server.RaftNode) {
	if group == nil {
		return
	}
	if had := fieldOf[atomic.Bool](group, "pleader"); had != nil {
		had.Store(true)
	}
}

// fieldOf returns a field of the struct to which owner points, or nil if that has none of this name
// and type.
func fieldOf[T any](owner any, name string) *T {
	f := reflect.ValueOf(owner).Elem().FieldByName(name)
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(unsafe.Pointer(f.UnsafeAddr()))
}
