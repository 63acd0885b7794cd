package natsd

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// privateField is the name of an unexported field of type T.
type privateField[T any] string

// The fields of a server.
const (
	groupsLockField privateField[sync.RWMutex]               = "rnMu"
	groupsField     privateField[map[string]server.RaftNode] = "raftNodes"
)

// The fields of a Raft group.
const (
	lockField      privateField[sync.RWMutex] = "RWMutex"
	pausedField    privateField[bool]         = "paused"
	timerField     privateField[*time.Timer]  = "elect"
	voteField      privateField[string]       = "vote"
	managedField   privateField[bool]         = "managed"
	hadLeaderField privateField[atomic.Bool]  = "pleader"
)

// of returns a pointer to the field in *owner, or nil if there is no field with this name and type.
func (name privateField[T]) of(owner any) *T {
	f := reflect.ValueOf(owner).Elem().FieldByName(string(name))
	if !f.IsValid() || f.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(unsafe.Pointer(f.UnsafeAddr()))
}

func (name privateField[T]) missingIn(owner any) []string {
	if name.of(owner) != nil {
		return nil
	}
	return []string{string(name)}
}

// MissingFields returns the fields that a server or its Raft group lacks. The group may be nil.
func MissingFields(srv any, group server.RaftNode) []string {
	missing := slices.Concat(groupsLockField.missingIn(srv), groupsField.missingIn(srv))
	if group == nil {
		return missing
	}
	return slices.Concat(missing, lockField.missingIn(group), pausedField.missingIn(group), timerField.missingIn(group),
		voteField.missingIn(group), managedField.missingIn(group), hadLeaderField.missingIn(group))
}

// FieldWarnings returns a warning if fields are missing, which means that the binary was built with
// a different NATS version than go.mod specifies.
func FieldWarnings(missing []string) []string {
	if len(missing) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the embedded NATS server %s lacks fields that Polylog uses (%s), so elections may be slow "+
		"or fail: build Polylog with the version of nats-server in its go.mod", server.VERSION, strings.Join(missing, ", "))}
}

// RaftGroups returns a server's Raft groups. NATS has no accessor for them, and all its ways to
// step down first wait for locks that a hung write may hold.
func RaftGroups(srv *server.Server) []server.RaftNode {
	mu, groups := groupsLockField.of(srv), groupsField.of(srv)
	if mu == nil || groups == nil {
		return nil
	}
	mu.RLock()
	defer mu.RUnlock()
	return slices.Collect(maps.Values(*groups))
}

// IsPaused reports whether a group has paused applying entries. Raftz reports that too, but it
// waits for the disk while holding the group's lock, which delays a leader's heartbeats.
func IsPaused(group server.RaftNode) bool {
	mu, paused := lockField.of(group), pausedField.of(group)
	if mu == nil || paused == nil {
		return false
	}
	mu.RLock()
	defer mu.RUnlock()
	return *paused
}

// CampaignNow is Campaign without its wait of 100 to 800 ms. CampaignImmediately is unsafe, because
// it also counts the votes of servers with an empty log.
func CampaignNow(group server.RaftNode) {
	mu, timer := lockField.of(group), timerField.of(group)
	if group.Campaign() != nil || mu == nil || timer == nil {
		return
	}
	mu.Lock()
	defer mu.Unlock()
	if *timer != nil {
		(*timer).Reset(0)
	}
}

// HasVoted reports whether the server has voted in the group's present term.
func HasVoted(group server.RaftNode) bool {
	mu, vote := lockField.of(group), voteField.of(group)
	if mu == nil || vote == nil {
		return true
	}
	mu.RLock()
	defer mu.RUnlock()
	return *vote != ""
}

// SetManaged sets whether voters must be added explicitly, as in a stream's group, instead of
// automatically by the leader. It reports whether it succeeded.
func SetManaged(group server.RaftNode, to bool) bool {
	mu, managed := lockField.of(group), managedField.of(group)
	if mu == nil || managed == nil {
		return false
	}
	mu.Lock()
	defer mu.Unlock()
	*managed = to
	return true
}

// SetHadLeader marks a group as having seen a leader since startup. group may be nil.
func SetHadLeader(group server.RaftNode) {
	if group == nil {
		return
	}
	if had := hadLeaderField.of(group); had != nil {
		had.Store(true)
	}
}
