package policy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
	"github.com/polylog-broker/polylog/viewlayer/internal/waitlock"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	vhostPrefix = "policy/"
	duePrefix   = "policy-due/"
	userPrefix  = "user-limit/"

	generationID = "g"

	// ChangedAtOnce is how many keys a transaction changes, so that a full disk still accepts it.
	ChangedAtOnce = 128
)

func sized(name string) string { return string([]byte{byte(len(name))}) + name }

// cutSized decodes a name that sized has encoded at the start of a string.
func cutSized(text string) (name, rest string) {
	end := min(1+int(text[0]), len(text))
	return text[1:end], text[end:]
}

func vhostKey(vhost, id string) string { return vhostPrefix + sized(vhost) + id }

// Target is a view whose queues or exchanges have policies.
type Target interface {
	// CheckPolicy returns an error for a value that the view could not apply.
	CheckPolicy(definition message.Table) error
	// ApplyPolicies stores the policies of all objects that the change affects, under the condition
	// Change.Unchanged. The error matches logstore.ErrConflict if that does not hold. It need not wait
	// for the disk.
	ApplyPolicies(ctx context.Context, c *Change) error
}

// Options configure a table.
type Options struct {
	Store  *logstore.Store
	NewID  func() topic.ID // returns a unique random ID
	Logger *logging.Logger // may be nil
}

// Table is the policies, limits and parameters of all vhosts. Its methods may be called from any
// goroutine. It does not know which vhosts and users exist.
type Table struct {
	store   *logstore.Store
	newID   func() topic.ID
	log     logging.Printer
	targets []Target
	sets    sync.Map // of *Set, by vhost
	// applying holds a waitlock.Lock for each vhost that a caller of this node applies a change to.
	// Two callers would do the same work, and make each other's transactions fail.
	applying sync.Map
}

// Open returns the table of a store. One node of a cluster must run a Finisher.
func Open(o Options) *Table {
	return &Table{store: o.Store, newID: o.NewID, log: logging.To(o.Logger)}
}

// Attach registers a view to which the policies are applied. Call it before using the table.
func (t *Table) Attach(target Target) { t.targets = append(t.targets, target) }

// entry is a key without its prefix, and its value.
type entry struct {
	id    string
	value []byte
}

// scan returns the keys that begin with prefix+more, without the prefix.
func (t *Table) scan(prefix, more string) (all []entry) {
	t.store.Scan(prefix+more, func(key string, value []byte) bool {
		all = append(all, entry{key[len(prefix):], value})
		return true
	})
	return all
}

// List returns the policies or the operator policies of a vhost, by name.
func (t *Table) List(vhost string, operator bool) (all []Policy) {
	for _, c := range t.Of(vhost).ranked {
		if c.Operator == operator {
			all = append(all, c.Policy)
		}
	}
	slices.SortFunc(all, func(a, b Policy) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Check returns the *InvalidError that Put would return for a policy.
func (t *Table) Check(p Policy) error {
	if err := p.check(); err != nil {
		return err
	}
	if p.isCap() {
		return t.checkCap(&p)
	}
	for _, target := range t.targets {
		if err := target.CheckPolicy(p.Definition); err != nil {
			return &InvalidError{err.Error()}
		}
	}
	return nil
}

// Put stores a policy and applies it. The error is an *InvalidError or the store's.
func (t *Table) Put(ctx context.Context, p Policy) (created bool, err error) {
	if created, err = t.Store(ctx, p); err != nil {
		return false, err
	}
	return created, t.Apply(ctx, p.Vhost)
}

// Store is the first half of Put. A caller with many policies stores all and calls Apply once.
func (t *Table) Store(ctx context.Context, p Policy) (created bool, err error) {
	if err := t.Check(p); err != nil {
		return false, err
	}
	key, value := vhostKey(p.Vhost, p.id()), p.encode()
	old, exists := t.store.Get(key)
	switch {
	case bytes.Equal(old, value):
		return false, nil
	case !exists && t.store.Count(vhostKey(p.Vhost, p.id()[:1])) >= PerVhostMax:
		return false, invalid("the vhost has %d policies of this kind, and no more are allowed", PerVhostMax)
	}
	// A compiled pattern takes several times the memory of its text, even if it replaces another.
	if !exists || !bytes.Contains(old, []byte(p.Pattern)) {
		if err := t.store.Memory().AdmitState(8 * len(value)); err != nil {
			return false, err
		}
	}
	err = t.change(ctx, &p, logstore.Put(key, value))
	details := audit.Details{"pattern": p.Pattern, "operator": p.Operator, "definition": p.Definition.Describe()}
	audit.From(ctx).Record(audit.Event{Vhost: p.Vhost, Action: "policy.set", Object: p.Name, Details: details}, err)
	return !exists, err
}

// Delete deletes the policy of this vhost, kind and name, and removes its settings from all
// objects. The error is ErrNotFound or the store's.
func (t *Table) Delete(ctx context.Context, p Policy) error {
	key := vhostKey(p.Vhost, p.id())
	if _, exists := t.store.Get(key); !exists {
		return ErrNotFound
	}
	if err := t.change(ctx, &p, logstore.Remove(key)); err != nil {
		return err
	}
	return t.Apply(ctx, p.Vhost)
}

// change commits the change of a policy, and marks it as due. The generation is the last operation,
// so that a reader who sees it sees the rest.
func (t *Table) change(ctx context.Context, p *Policy, op logstore.Op) error {
	stamp := t.newID()
	_, err := t.store.Commit(ctx, logstore.Txn{
		Do: []logstore.Op{
			op, logstore.Put(duePrefix+sized(p.Vhost)+p.id(), stamp[:]), logstore.Put(vhostKey(p.Vhost, generationID), stamp[:]),
		},
		Wait: logstore.Relaxed, FreesSpace: true, // a limit may be needed to free space on a full disk
	})
	return err
}

// Apply gives the queues and exchanges of a vhost the policies that have been stored, durably.
func (t *Table) Apply(ctx context.Context, vhost string) error {
	for {
		lock := waitlock.New()
		lock.Lock()
		held, busy := t.applying.LoadOrStore(vhost, lock)
		if busy {
			if !held.(waitlock.Lock).LockUntil(ctx, nil) {
				return ctx.Err()
			}
			held.(waitlock.Lock).Unlock()
			continue
		}
		err := t.applyDue(ctx, vhost)
		t.applying.Delete(vhost)
		lock.Unlock()
		if err == nil {
			err = t.store.AwaitDurable(ctx)
			return err
		}
		if !errors.Is(err, logstore.ErrConflict) {
			return fmt.Errorf("the policies of vhost %q were stored, but will be applied later: %w", vhost, err)
		}
	}
}

// applyDue returns a conflict if the policies change meanwhile.
func (t *Table) applyDue(ctx context.Context, vhost string) error {
	c := &Change{Set: t.Of(vhost), due: map[string]bool{}}
	var done []logstore.Op
	for _, e := range t.scan(duePrefix+sized(vhost), "") {
		c.due[e.id], done = true, append(done, logstore.Remove(duePrefix+sized(vhost)+e.id))
	}
	if len(done) == 0 {
		return nil
	}
	c.changed = slices.DeleteFunc(slices.Clone(c.ranked), func(p *compiled) bool { return !c.due[p.id()] })
	for _, target := range t.targets {
		if err := target.ApplyPolicies(ctx, c); err != nil {
			return err
		}
	}
	return t.commitAll(ctx, done, c.Unchanged())
}

// commitAll commits operations in small transactions, without waiting for the disk.
func (t *Table) commitAll(ctx context.Context, ops []logstore.Op, only ...logstore.Condition) error {
	for some := range slices.Chunk(ops, ChangedAtOnce) {
		if _, err := t.store.Commit(ctx, logstore.Txn{If: only, Do: some, Wait: logstore.Relaxed, FreesSpace: true}); err != nil {
			return err
		}
	}
	return nil
}

// Vhosts returns the vhosts that have or had policies, limits or parameters.
func (t *Table) Vhosts() []string { return prefix.Namespaces(t.store, vhostPrefix) }

// DeleteVhost removes the policies, limits and parameters of a vhost whose queues and exchanges are
// gone. Each step is conditional on the argument "only". After an error it may be called again.
func (t *Table) DeleteVhost(ctx context.Context, vhost string, only logstore.Condition) error {
	defer t.sets.Delete(vhost)
	return t.commitAll(ctx, slices.Concat(t.removals(vhostKey(vhost, "")), t.removals(duePrefix+sized(vhost))), only)
}

// removals returns the operations that remove all keys with a prefix.
func (t *Table) removals(prefix string) (ops []logstore.Op) {
	for _, e := range t.scan("", prefix) {
		ops = append(ops, logstore.Remove(e.id))
	}
	return ops
}
