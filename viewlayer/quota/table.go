package quota

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// Options configure a Table. Only PublishDelay is optional.
type Options struct {
	Store     *logstore.Store
	Now       func() time.Time
	AfterFunc func(time.Duration, func()) *time.Timer
	// PublishDelay is called at the first publish, and returns how long all publishers are blocked.
	PublishDelay func() time.Duration
}

// Table holds the quotas. All methods may be called from any goroutine.
type Table struct {
	opts   Options
	opened time.Time
	rules  atomic.Pointer[rules] // nil while there is no quota
	pauses atomic.Int64
	delay  publishDelay

	mu      sync.Mutex
	version []byte // the value of versionKey that rules was read at
}

// Open returns the quotas that a store holds.
func Open(opts Options) (*Table, error) {
	t := &Table{opts: opts, opened: opts.Now()}
	return t, t.Refresh()
}

// now returns the current time of a monotonic clock.
func (t *Table) now() time.Duration { return t.opts.Now().Sub(t.opened) }

// Pauses returns how often a connection has had to pause.
func (t *Table) Pauses() int64 { return t.pauses.Load() }

// Refresh applies the changes that other nodes have made. A change ends all pauses.
func (t *Table) Refresh() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	version, _ := t.opts.Store.Get(versionKey)
	if bytes.Equal(version, t.version) {
		return nil
	}
	all, err := t.List()
	if err == nil {
		t.version = version
		t.rules.Store(newRules(all))
	}
	return err
}

// List returns all quotas.
func (t *Table) List() (all []Quota, err error) {
	t.opts.Store.Scan(entityPrefix, func(key string, value []byte) bool {
		var q Quota
		q, err = decode(key, value)
		all = append(all, q)
		return err == nil
	})
	return all, err
}

// Change sets a rate, or removes it.
type Change struct {
	Kind   Kind
	Rate   float64
	Remove bool
}

// Check returns the *InvalidError that Alter would return, if any.
func Check(e Entity, changes []Change) error {
	var seen [kinds]bool
	for _, c := range changes {
		switch name := Names[c.Kind]; {
		case seen[c.Kind]:
			return invalidf("%s is changed more than once", name)
		case c.Remove:
		case !(c.Rate > 0 && c.Rate <= math.MaxInt64):
			return invalidf("%s is %v; it must be above 0 and below 2^63", name, c.Rate)
		case c.Kind <= Fetch && c.Rate != math.Trunc(c.Rate):
			return invalidf("%s is %v; it must be a whole number", name, c.Rate)
		}
		seen[c.Kind] = true
	}
	return e.check()
}

// entitiesMax limits the number of entities, because every node rereads all quotas after a change.
const entitiesMax = 10_000

// Alter changes the rates of an entity durably, and atomically. Meters see the change after
// Refresh.
func (t *Table) Alter(ctx context.Context, e Entity, changes []Change) error {
	if err := Check(e, changes); err != nil {
		return err
	}
	for {
		txn, err := t.alteration(e, changes)
		if err == nil {
			_, err = t.opts.Store.Commit(ctx, txn)
		}
		if !errors.Is(err, logstore.ErrConflict) || ctx.Err() != nil {
			return err
		}
	}
}

func (t *Table) alteration(e Entity, changes []Change) (txn logstore.Txn, err error) {
	store, key := t.opts.Store, e.key()
	version, _ := store.Get(versionKey)
	var q Quota
	value, exists := store.Get(key)
	if exists {
		q, err = decode(key, value)
	}
	for _, c := range changes {
		q.Rates[c.Kind] = c.Rate
		if c.Remove {
			q.Rates[c.Kind] = 0
		}
	}
	op := logstore.Put(key, q.Rates.encode())
	if q.Rates == (Rates{}) {
		op = logstore.Remove(key)
	} else if !exists && store.Count(entityPrefix) >= entitiesMax {
		err = cmp.Or(err, invalidf("at most %d users and client ids can have quotas; use a default quota to cover more", entitiesMax))
	}
	count, _ := binary.Uvarint(version)
	return logstore.Txn{
		If: []logstore.Condition{logstore.KeyUnchanged(versionKey, version)},
		Do: []logstore.Op{op, logstore.Put(versionKey, binary.AppendUvarint(nil, count+1))},
	}, err
}
