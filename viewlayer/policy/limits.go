package policy

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// The names of limits. A vhost has the first two and its quotas, and a user the last two.
const (
	MaxQueues      = "max-queues"
	MaxConnections = "max-connections"
	MaxChannels    = "max-channels"
)

// Holder is the vhost or the user that limits are set for.
type Holder struct {
	Name   string
	IsUser bool
}

// Title is what the holder is called in messages.
func (h Holder) Title() string {
	if h.IsUser {
		return "user"
	}
	return "vhost"
}

func (h Holder) prefix() string {
	if h.IsUser {
		return userPrefix + sized(h.Name)
	}
	return vhostKey(h.Name, "l")
}

// CheckLimit returns an *InvalidError unless the holder can have a limit of this name.
func (h Holder) CheckLimit(name string) error {
	names := append(vhostquota.LimitNames(), MaxConnections, MaxQueues)
	if h.IsUser {
		names = []string{MaxConnections, MaxChannels}
	}
	if !slices.Contains(names, name) {
		last := len(names) - 1
		return invalid("a %s has no limit %.100q; its limits are %s and %s", h.Title(), name, strings.Join(names[:last], ", "), names[last])
	}
	return checkName(h.Title(), h.Name)
}

// Limit returns one limit of a holder. As in RabbitMQ, a negative limit counts as none.
func (t *Table) Limit(h Holder, name string) (most int64, isSet bool) {
	if len(h.Name) > nameMax {
		return 0, false
	}
	return t.limitAt(h.prefix() + name)
}

// LimitUnchanged returns the condition that a limit keeps its current value, or stays unset.
func (t *Table) LimitUnchanged(h Holder, name string) logstore.Condition {
	key := h.prefix() + name
	value, _ := t.store.Get(key)
	return logstore.KeyUnchanged(key, value)
}

// Enforce gives the quotas their limits. It is called before they are used.
func (t *Table) Enforce(q *vhostquota.Quotas) {
	q.Limits.Stamp = t.NextQueue
	q.Limits.Reader = func(vhost, name string) func() (int64, bool) {
		key := Holder{Name: vhost}.prefix() + name
		return func() (int64, bool) { return t.limitAt(key) }
	}
}

func (t *Table) limitAt(key string) (most int64, isSet bool) {
	raw, isSet := t.store.Get(key)
	if !isSet {
		return 0, false
	}
	most, err := strconv.ParseInt(string(raw), 10, 64)
	return most, err == nil && most >= 0
}

// Limits returns the limits that are stored for a holder, by name.
func (t *Table) Limits(h Holder) map[string]int64 {
	limits := map[string]int64{}
	for _, e := range t.scan(h.prefix(), "") {
		if n, err := strconv.ParseInt(string(e.value), 10, 64); err == nil {
			limits[e.id] = n
		}
	}
	return limits
}

// SetLimit stores a limit, durably. Objects that already exceed it stay. The error is an
// *InvalidError or the store's.
func (t *Table) SetLimit(ctx context.Context, h Holder, name string, most int64) error {
	if err := h.CheckLimit(name); err != nil {
		return err
	}
	return t.put(ctx, h.prefix()+name, strconv.AppendInt(nil, most, 10))
}

// ClearLimit removes a limit, durably. It is not an error if the holder does not have it.
func (t *Table) ClearLimit(ctx context.Context, h Holder, name string) error {
	if err := h.CheckLimit(name); err != nil {
		return err
	}
	return t.write(ctx, logstore.Remove(h.prefix()+name))
}

// ClearLimits removes all limits of a holder, durably.
func (t *Table) ClearLimits(ctx context.Context, h Holder) error {
	if ops := t.removals(h.prefix()); len(ops) > 0 {
		return t.write(ctx, ops...)
	}
	return nil
}

func (t *Table) put(ctx context.Context, key string, value []byte, with ...logstore.Op) error {
	return t.write(ctx, append(with, logstore.Put(key, value))...)
}

func (t *Table) write(ctx context.Context, ops ...logstore.Op) error {
	_, err := t.store.Commit(ctx, logstore.Txn{Do: ops, FreesSpace: true})
	return err
}

// NextQueue returns the conditions and operations for creating a queue in a vhost with the
// MaxQueues limit. If two creations call it and count the same queues, only one takes effect.
func (t *Table) NextQueue(vhost string) (logstore.Condition, logstore.Op) {
	key, stamp := vhostKey(vhost, "q"), t.newID()
	last, _ := t.store.Get(key)
	return logstore.KeyUnchanged(key, last), logstore.Put(key, stamp[:])
}
