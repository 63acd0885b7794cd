// Package vhostquota measures what each vhost uses, and refuses requests beyond its quotas
// (docs/operate/policies.md#quotas).
//
// Usage is derived from the log and is never stored, so it cannot drift, and no transaction depends
// on a shared counter. Each view registers how to count its own objects, and asks for admission
// before it adds one. Package policy stores the limits.
//
// A node adds what it admits to its last measurement, and measures again when that sum reaches the
// limit or the measurement is old. Only a measurement leads to a refusal. A vhost can exceed a
// quota by the requests in flight, and by what other nodes have admitted since the measurement.
//
// Start with vhost.go. gauge.go decides when to measure, and storage.go measures bytes.
package vhostquota

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// Resource is something that is measured for each vhost.
type Resource int

// The resources. Those before Shards can have a quota.
const (
	Bytes Resource = iota
	Topics
	Partitions
	Groups
	Producers
	Sessions

	Shards // the partitions of all queues and topics
	Offsets
	EmptyGroups
	resources
)

var quotaTable = [Shards]struct{ limit, remedy string }{
	Bytes:      {"max-storage-bytes", "consume, delete or compact messages"},
	Topics:     {"max-topics", "delete unused topics"},
	Partitions: {"max-partitions", "delete unused topics"},
	Groups:     {"max-groups", "delete unused groups"},
	Producers:  {"max-producers", "reuse producers, lower kafka.producer_retention"},
	Sessions:   {"max-mqtt-sessions", "delete unused sessions"},
}

// LimitName returns the name of the limit of a resource that can have a quota.
func (r Resource) LimitName() string { return quotaTable[r].limit }

func LimitNames() (names []string) {
	for _, q := range quotaTable {
		names = append(names, q.limit)
	}
	return names
}

// Limits connects the quotas to the stored limits.
type Limits struct {
	// Reader returns a function that reads the current value of a limit without allocating.
	Reader func(vhost, name string) func() (most int64, isSet bool)
	// Stamp returns a condition and an operation that make two concurrent transactions conflict.
	Stamp func(vhost string) (logstore.Condition, logstore.Op)
}

// Quotas is one node's view of the usage of all vhosts. Its fields are set while the views are
// opened. Afterwards its methods may be called from any goroutine.
type Quotas struct {
	Limits Limits
	// Count has a function for each resource except Bytes. Without one, the usage is 0.
	Count [resources]func(vhost string) int64
	// EachShard calls a function for each shard that holds messages of a vhost.
	EachShard func(vhost string, f func(topic string, sh logstore.Shard))
	// OtherBytes has a function for each kind of message that is stored outside of those shards.
	OtherBytes []func(ctx context.Context, vhost string) int64
	// OwnPartitions is the number of partitions with which the broker creates its own MQTT topics.
	OwnPartitions int

	store *logstore.Store
	now   func() time.Time

	mu       sync.RWMutex
	accounts map[string]*account
}

func New(store *logstore.Store, now func() time.Time) *Quotas {
	return &Quotas{store: store, now: now, accounts: map[string]*account{}, EachShard: func(string, func(string, logstore.Shard)) {}}
}

func (q *Quotas) Of(vhost string) Vhost { return Vhost{q, vhost} }

// KeepOnly forgets the measurements of all vhosts that are not in a sorted list.
func (q *Quotas) KeepOnly(vhosts []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for name := range q.accounts {
		if _, exists := slices.BinarySearch(vhosts, name); !exists {
			delete(q.accounts, name)
		}
	}
}

// TotalBytes sums the last measurements of all vhosts.
func (q *Quotas) TotalBytes() (sum int64) {
	q.mu.RLock()
	defer q.mu.RUnlock()
	for _, a := range q.accounts {
		sum += a.gauges[Bytes].last()
	}
	return sum
}
