package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// edit collects one change of the table.
type edit struct {
	t      *Table
	rows   *rows
	values map[string][]byte // by key; nil removes the key
	events []audit.Event

	hadLogins          bool // the table has held a user or a grant before this change
	keepsAdministrator bool // see KeepingAdministrator
}

// change commits what plan has collected, on the condition that the table has not changed since.
// It calls plan again after a conflict. A plan that changes nothing writes nothing. In a cluster it
// returns once the other nodes have the change too.
func (t *Table) change(ctx context.Context, by string, plan func(*edit) error) error {
	for caughtUp := false; ; {
		e := &edit{t: t, values: map[string][]byte{}, keepsAdministrator: ctx.Value(keepingKey{}) != nil}
		var version []byte
		var err error
		t.read(func(r *rows) {
			e.rows, e.hadLogins, version = r, t.facts.stored, r.version
			err = plan(e)
			if len(e.values) > 0 {
				e.keepAnonymousReplaced()
			}
		})
		if t.drafted != nil && err == nil {
			return t.applyToDraft(e)
		}
		if err != nil || len(e.values) == 0 {
			// No commit validates this refusal, and it may rest on stale state, so catch up first.
			if caughtUp || !t.CatchUp(ctx) {
				return err
			}
			caughtUp = true
			continue
		}
		_, err = t.opts.Store.Commit(ctx, e.txn(version))
		for _, event := range e.events {
			audit.From(ctx).Record(event, err)
		}
		if errors.Is(err, logstore.ErrConflict) {
			continue
		} else if err != nil {
			return err
		}
		t.Refresh()
		for _, event := range e.events {
			t.log.Infof("%s %s", quote(by), event.Details["change"])
		}
		t.awaitOtherNodes(ctx, parseVersion(version)+1)
		return nil
	}
}

// parseVersion reads the value of versionKey. A table that was never changed has the version 0.
func parseVersion(value []byte) uint64 {
	version, _ := strconv.ParseUint(string(value), 10, 64)
	return version
}

func (e *edit) txn(version []byte) logstore.Txn {
	txn := logstore.Txn{
		If: []logstore.Condition{logstore.KeyUnchanged(versionKey, version)},
		Do: []logstore.Op{logstore.Put(versionKey, strconv.AppendUint(nil, parseVersion(version)+1, 10))},
		// An operator must be able to take a right away from the client that fills the disk.
		FreesSpace: true,
	}
	txn.Do = append(txn.Do, e.keepHadLogins()...)
	for _, key := range slices.Sorted(maps.Keys(e.values)) {
		if value := e.values[key]; value != nil {
			txn.Do = append(txn.Do, logstore.Put(key, value))
		} else {
			txn.Do = append(txn.Do, logstore.Remove(key))
		}
	}
	return txn
}

func (e *edit) put(key string, row any) { e.values[key] = encode(row) }
func (e *edit) remove(key string)       { e.values[key] = nil }

// say describes a part of the change for the audit log, and for a line that begins with its author.
func (e *edit) say(action, vhost, object, format string, args ...any) {
	details := audit.Details{"change": fmt.Sprintf(format, args...)}
	e.events = append(e.events, audit.Event{Vhost: vhost, Action: action, Object: object, Details: details})
}

func encode(row any) []byte {
	value, err := json.Marshal(row)
	if err != nil {
		panic(err) // rows consist of strings, numbers and bytes
	}
	return value
}

// checkName checks the name of a user, vhost or resource. JSON would change text that is not UTF-8.
func checkName(what, name string) error {
	switch {
	case name == "" || len(name) > nameMax:
		return invalid("the name of a %s has %d bytes; the allowed range is 1 to %d", what, len(name), nameMax)
	case !utf8.ValidString(name):
		return invalid("the name of the %s %s is not UTF-8", what, quote(name))
	}
	return nil
}

// checkHolder checks that the user and the vhost of a new grant exist. The principals of anonymous
// clients and tokens need no user.
func (e *edit) checkHolder(h holder) error {
	if !e.t.hasVhost(e.rows, h.vhost) {
		return &NotFoundError{"vhost", h.vhost}
	}
	if isReserved(h.principal) && h.principal != Everyone || e.t.user(e.rows, h.principal) != nil {
		return nil
	}
	return &NotFoundError{"user", h.principal}
}

// removeGrants removes those grants of one holder that match accepts.
func (e *edit) removeGrants(g *grants, match func(grant) bool) {
	g.keys.Scan(func(key string) bool {
		if match(e.rows.byKey[key]) {
			e.remove(key)
		}
		return true
	})
}
