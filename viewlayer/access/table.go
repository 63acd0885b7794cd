package access

import (
	"context"
	"errors"
	"hash/fnv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/audit"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Options configure a Table.
type Options struct {
	Store *logstore.Store
	// File names the settings file in errors. Vhosts, Users and Permissions are those of that file. A
	// permission whose Vhost is Everyone applies in all vhosts.
	File        string
	Vhosts      []string
	Users       []User
	Permissions []Permission
	// Guest, unless nil, is a user with all rights until the log replaces or deletes it.
	Guest *User
	// HasTokens is set if clients can log in with an issuer's tokens.
	HasTokens bool
	Anonymous AnonymousOptions
	// Backends may be nil. RoleGrants returns the scopes and tags that roles give to one of its users.
	Backends   *extauth.Service
	RoleGrants func(user string, roles []string) (*Token, error)

	Now       func() time.Time
	AfterFunc func(time.Duration, func()) *time.Timer
	Logger    *logging.Logger
	Audit     *audit.Log // may be nil
}

// stripes is the number of generation counters. Principals are hashed to them by name, so that a
// change to one user invalidates few other users' cached decisions.
const stripes = 1024

// Table is this node's copy of the users, vhosts and grants. Its methods may be called from any
// goroutine.
type Table struct {
	opts     Options
	log      logging.Printer
	fixed    fixedRows
	refusals refusalLog
	catchUp  catchUp
	others   atomic.Pointer[OtherNodes]
	isRuled  atomic.Pointer[func(topic string) bool] // see OnMQTTRules

	originsOf atomic.Pointer[func(topic.ID) []Origin] // see OnOrigins

	refreshing sync.Mutex // held while changes are read from watcher
	watcher    *logstore.Watcher
	drafted    map[string]bool // see Drafted; nil unless the table is a draft

	mu    sync.RWMutex
	rows  *rows
	facts loginFacts
	// passwordChanges has an entry for each user at most; see passwords.go.
	passwordChanges map[string]time.Time
	forgetVhost     func(name string) // see OnVhostDeleted

	shared      atomic.Uint64 // counts the changes that may concern every principal
	generations [stripes]atomic.Uint64
	watches     watches
}

// Open reads the table from the store. The error is an *InvalidError for a row of the options.
func Open(o Options) (*Table, error) {
	t := &Table{opts: o, log: logging.To(o.Logger)}
	if t.opts.File = "the broker's settings"; o.File != "" {
		t.opts.File += " (" + o.File + ")"
	}
	if err := t.fixed.load(o); err != nil {
		return nil, err
	}
	t.rows, t.watcher = newRows(), o.Store.Watch(prefix)
	t.Refresh()
	_, hadLogins := o.Store.Get(hadLoginsKey)
	t.updateLoginFacts(hadLogins)
	return t, nil
}

// Run keeps the table up to date with the changes of other nodes, until ctx ends or the store
// closes.
func (t *Table) Run(ctx context.Context) {
	keywatch.Notify(ctx, t.opts.Store, prefix, t.Refresh)
}

// Refresh reads every change that this node's store has applied, and notifies the principals.
func (t *Table) Refresh() {
	if t.drafted != nil {
		return
	}
	t.refreshing.Lock()
	changed := t.readChanges()
	for stripe := range changed {
		if stripe == allStripes {
			t.shared.Add(1)
		} else {
			t.generations[stripe].Add(1)
		}
	}
	t.refreshing.Unlock()
	t.watches.tell(changed)
}

// allStripes marks a change that may affect every principal.
const allStripes = -1

// readChanges applies the pending changes and returns the stripes that they concern. Readers see
// a transaction whole: a user who lost a key rule and kept a permission would gain rights.
func (t *Table) readChanges() map[int]bool {
	var events []logstore.Event
	restarted := false
	for {
		t.opts.Store.Get(versionKey) // waits until the watcher has all events of a transaction
		before := len(events)
		e, ok, err := t.watcher.Poll()
		for ; ok; e, ok, err = t.watcher.Poll() {
			events = append(events, e)
		}
		if errors.Is(err, logstore.ErrWatchLagged) {
			t.watcher, events, restarted = t.opts.Store.Watch(prefix), nil, true
		} else if len(events) == before {
			break
		}
	}
	if len(events) == 0 && !restarted {
		return nil
	}
	changed := map[int]bool{}
	_, hadLogins := t.opts.Store.Get(hadLoginsKey)
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.notePasswords(t.usersBefore(events))
	if restarted {
		t.rows, changed[allStripes] = newRows(), true
	}
	for _, e := range events {
		principal, err := t.rows.apply(e)
		if err != nil {
			t.log.Errorf("only users from the configuration can log in, because the stored key %q is unreadable: %v", e.Key, err)
		}
		t.noteDeletion(e)
		if principal == Everyone {
			changed[allStripes] = true
		} else if principal != "" {
			changed[stripeOf(principal)], changed[everyChange] = true, true
		}
	}
	if t.updateLoginFacts(hadLogins) {
		changed[stripeOf(AnonymousName)] = true
	}
	return changed
}

// everyChange is the stripe of the principals whose names belong to several stripes.
const everyChange = stripes - 1

func stripeOf(principal string) int {
	h := fnv.New32a()
	h.Write([]byte(extauth.Fold(principal)))
	return int(h.Sum32() % everyChange)
}

// read calls f with rows that include every change that this node's store has applied.
func (t *Table) read(f func(*rows)) {
	t.Refresh()
	t.mu.RLock()
	defer t.mu.RUnlock()
	f(t.rows)
}
