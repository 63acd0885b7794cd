package access

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
)

// Draft returns a copy of the table for trying changes. It stores and logs nothing, and does not
// follow the log. It belongs to one goroutine, and its principals do not follow its changes.
func (t *Table) Draft() *Table {
	d := &Table{opts: t.opts, log: logging.To(nil), rows: newRows(), drafted: map[string]bool{}}
	d.opts.Logger, d.opts.Audit = nil, nil
	d.isRuled.Store(t.isRuled.Load())
	d.originsOf.Store(t.originsOf.Load())
	t.read(func(*rows) { d.fixed, d.facts = t.fixed, t.facts })
	var events []logstore.Event
	t.opts.Store.Scan(prefix, func(key string, value []byte) bool {
		events = append(events, logstore.Event{Key: key, Value: value})
		return true
	})
	for _, e := range events {
		_, _ = d.rows.apply(e) // the rows remember an unreadable key
	}
	return d
}

// Drafted returns the principals whose rows a draft has changed. The value is false for a user
// whose grants are the same. The caller must not change the map.
func (t *Table) Drafted() map[string]bool { return t.drafted }

func (t *Table) applyToDraft(e *edit) (err error) {
	for _, key := range sortedKeys(e.values) {
		principal, unreadable := t.rows.apply(logstore.Event{Key: key, Value: e.values[key], Removed: e.values[key] == nil})
		err = errors.Join(err, unreadable)
		if principal != "" && principal != Everyone {
			t.drafted[principal] = t.drafted[principal] || key != userPrefix+principal || e.values[key] == nil
		}
	}
	return err
}

// ErrLastAdministrator refuses a change after which no user could administer the broker.
var ErrLastAdministrator error = invalid("no administrator could log in after this change; " +
	"first give another user a password and the tag " + TagAdministrator)

type keepingKey struct{}

// KeepingAdministrator returns a context in which SetUser and DeleteUser fail with
// ErrLastAdministrator. The check is part of the transaction, so two administrators cannot demote
// each other.
func KeepingAdministrator(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepingKey{}, true)
}

// CanAdminister reports whether the user is an administrator with a password. u may be nil.
func (u *User) CanAdminister() bool {
	return u != nil && slices.Contains(u.Tags, TagAdministrator) && (u.Fixed || u.Hash != "" || len(u.Verifiers) > 0)
}

// keepAdministrator checks the replacement of a user. Either version may be nil.
func (e *edit) keepAdministrator(old, next *User) error {
	if !e.keepsAdministrator || !old.CanAdminister() || next.CanAdminister() {
		return nil
	}
	for _, name := range slices.Concat(e.rows.users.Keys(), sortedKeys(e.t.fixed.users), []string{GuestName}) {
		if name != old.Name && e.t.user(e.rows, name).CanAdminister() {
			return nil
		}
	}
	return ErrLastAdministrator
}
