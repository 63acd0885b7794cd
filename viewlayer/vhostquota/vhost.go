package vhostquota

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// storageMaxAge is how long a measurement of bytes is used, however cheap it was. Unlike the other
// resources, bytes are admitted for every write.
const storageMaxAge = 250 * time.Millisecond

// Vhost is the quotas of one vhost. The zero value has no limits, and admits everything.
type Vhost struct {
	q    *Quotas
	name string
}

// account holds the measurements of a vhost.
type account struct {
	limits   [Shards]func() (int64, bool)
	gauges   [resources]gauge
	storage  storage
	creating chan struct{} // has a value while this node creates a topic under a quota
}

func (v Vhost) account() *account {
	q := v.q
	q.mu.RLock()
	a := q.accounts[v.name]
	q.mu.RUnlock()
	if a != nil {
		return a
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accounts[v.name] == nil {
		q.accounts[v.name] = v.newAccount()
	}
	return q.accounts[v.name]
}

func (v Vhost) newAccount() *account {
	a := &account{creating: make(chan struct{}, 1)}
	for r := range Shards {
		a.limits[r] = v.q.Limits.Reader(v.name, r.LimitName())
	}
	for r := range resources {
		a.gauges[r].now = v.q.now
		a.gauges[r].measure = func(context.Context) int64 { return v.count(r) }
	}
	a.gauges[Bytes].maxAge = storageMaxAge
	a.gauges[Bytes].measure = func(ctx context.Context) int64 { return a.storage.measure(ctx, v) }
	return a
}

func (v Vhost) count(r Resource) int64 {
	if count := v.q.Count[r]; count != nil {
		return count(v.name)
	}
	return 0
}

func (v Vhost) Limit(r Resource) (most int64, isSet bool) {
	if v.q == nil || v.q.Limits.Reader == nil {
		return 0, false
	}
	return v.account().limits[r]()
}

// Admit returns an *Error if a quota is used up. Otherwise the caller may add n of the resource,
// even if less is left, so that a message larger than the quota does not wait forever.
func (v Vhost) Admit(r Resource, n int) error {
	if most, isSet := v.Limit(r); isSet && n > 0 && !v.account().gauges[r].admit(int64(n), most) {
		return &Error{v.name, r, most}
	}
	return nil
}

// The minimum margins of AdmitWithMargin, which matter for small quotas.
var leastMargins = [resources]int64{Bytes: 1 << 20, Producers: 10}

// AdmitWithMargin is Admit for a request that must not fail as soon as a quota is reached. Such
// requests may add another tenth of the quota.
func (v Vhost) AdmitWithMargin(r Resource, n int) error {
	err := v.Admit(r, n)
	if err == nil {
		return nil
	}
	if most, _ := v.Limit(r); v.account().gauges[r].admitBeyond(int64(n), most, max(most/10, leastMargins[r])) {
		return nil
	}
	return err
}

// AdmitTopics is Admit for a transaction that adds topics or partitions. One request can add
// thousands of them, so they are counted exactly: if a quota applies, the transaction gets a last
// condition that fails when another one has added some in between.
func (v Vhost) AdmitTopics(txn *logstore.Txn, topics, partitions int64) error {
	isStamped := false
	for r, added := range [...]int64{Topics: topics, Partitions: partitions} {
		if added <= 0 {
			continue
		}
		most, isSet := v.Limit(Resource(r))
		if isSet && !isStamped {
			alone, stamp := v.q.Limits.Stamp(v.name)
			txn.If, txn.Do, isStamped = append(txn.If, alone), append(txn.Do, stamp), true
		}
		if isSet && v.count(Resource(r))+added > most {
			return &Error{v.name, Resource(r), most}
		}
	}
	return nil
}

// BeginCreation waits for this node's other creations of topics if a quota applies to them, because
// all but one would fail the condition of AdmitTopics. Without an error, the caller calls end.
func (v Vhost) BeginCreation(ctx context.Context) (end func(), err error) {
	_, limitsTopics := v.Limit(Topics)
	if _, limitsPartitions := v.Limit(Partitions); !limitsTopics && !limitsPartitions {
		return func() {}, nil
	}
	creating := v.account().creating
	select {
	case creating <- struct{}{}:
		return func() { <-creating }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Measure returns a recent measurement of a resource. For Bytes it may read indexes from the disk.
func (v Vhost) Measure(ctx context.Context, r Resource) int64 {
	g := &v.account().gauges[r]
	g.refresh(ctx)
	return g.last()
}

// Used is Measure for a caller that must respond while the disk hangs. For Bytes it returns the
// last measurement.
func (v Vhost) Used(r Resource) int64 {
	if r == Bytes {
		return v.account().gauges[r].last()
	}
	return v.Measure(context.Background(), r)
}

// TopicBytes returns the last measurement of Bytes by topic, without the empty topics. The caller
// must not change the map.
func (v Vhost) TopicBytes() map[string]int64 {
	if byTopic := v.account().storage.byTopic.Load(); byTopic != nil {
		return *byTopic
	}
	return nil
}

// Use is a quota and its usage, as the management API shows them.
type Use struct {
	Vhost string `json:"vhost"`
	Name  string `json:"name"`
	Used  int64  `json:"used"`
	Limit int64  `json:"limit"`
	State string `json:"state"`
}

// The states of a quota.
const (
	StateOK      = "ok"
	StateWarning = "warning" // 80% or more are used
	StateReached = "reached"
)

func (v Vhost) Uses() (all []Use) {
	for r := range Shards {
		most, isSet := v.Limit(r)
		if !isSet {
			continue
		}
		u := Use{v.name, r.LimitName(), v.Used(r), most, StateOK}
		if u.Used >= most {
			u.State = StateReached
		} else if u.Used >= most-most/5 {
			u.State = StateWarning
		}
		all = append(all, u)
	}
	return all
}
