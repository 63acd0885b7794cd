package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

const descriptionMax = 4096

// Vhost is a namespace of topics, exchanges, groups and sessions.
type Vhost struct {
	Name             string   `json:"-"`
	Description      string   `json:"description,omitempty"`
	Tags             []string `json:"tags,omitempty"`
	DefaultQueueType string   `json:"default_queue_type,omitempty"`
	// Protected makes DeleteVhost fail.
	Protected bool `json:"protected,omitempty"`
	// Deleting is set from DeleteVhost to ForgetVhost. Such a vhost counts as absent.
	Deleting bool `json:"deleting,omitempty"`
	// Fixed marks a vhost of the settings file.
	Fixed bool `json:"-"`
}

// Check validates the vhost. The error is an *InvalidError.
func (v *Vhost) Check() error {
	switch {
	case v.Name == Everyone:
		return invalid("no vhost may be called %s, which stands for all of them", Everyone)
	case len(v.Description) > descriptionMax:
		return invalid("the description has %d bytes, at most %d are allowed", len(v.Description), descriptionMax)
	case len(v.Tags) > tagsMax:
		return invalid("the vhost has %d tags, at most %d are allowed", len(v.Tags), tagsMax)
	}
	for _, tag := range v.Tags {
		if err := checkName("tag", tag); err != nil {
			return err
		}
	}
	return checkName("vhost", v.Name)
}

// vhost returns a vhost, unless it is absent or being deleted. One of the settings file may have
// its description in the log.
func (t *Table) vhost(r *rows, name string) (v Vhost, found bool) {
	if row := r.vhosts[name]; row != nil && !row.Deleting {
		v, found = *row, true
	}
	v.Name, v.Fixed = name, t.fixed.vhosts[name]
	return v, found || v.Fixed
}

func (t *Table) hasVhost(r *rows, name string) bool {
	_, found := t.vhost(r, name)
	return found
}

func (t *Table) vhostNames(r *rows) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.vhosts)), maps.Keys(t.fixed.vhosts))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !t.hasVhost(r, name) })
}

// Vhost returns a vhost of the settings file or of the log.
func (t *Table) Vhost(name string) (v Vhost, found bool) {
	t.read(func(r *rows) { v, found = t.vhost(r, name) })
	return v, found
}

// Vhosts returns all vhosts, by name.
func (t *Table) Vhosts() (vhosts []Vhost) {
	t.read(func(r *rows) {
		for _, name := range t.vhostNames(r) {
			v, _ := t.vhost(r, name)
			vhosts = append(vhosts, v)
		}
	})
	return vhosts
}

// SetVhost creates a vhost, or changes its description. If the author is a user of the log, it gets
// all rights in a new vhost, as in RabbitMQ.
func (t *Table) SetVhost(ctx context.Context, by string, v Vhost) (created bool, err error) {
	v.Deleting = false
	if v.Check() != nil {
		return false, v.Check()
	}
	err = t.change(ctx, by, func(e *edit) error {
		if row := e.rows.vhosts[v.Name]; row != nil && row.Deleting {
			return invalid("the vhost %s is still being deleted", quote(v.Name))
		}
		old, found := t.vhost(e.rows, v.Name)
		created = !found
		if found && bytes.Equal(encode(old), encode(v)) {
			return nil
		}
		e.put(vhostPrefix+v.Name, v)
		if found {
			e.say("vhost.configure", v.Name, v.Name, "changed the vhost %s", quote(v.Name))
			return nil
		}
		if author := t.user(e.rows, by); author != nil && author.raw != nil {
			e.put(rowKey(permissionPrefix, by, v.Name), everything(by, v.Name))
		}
		e.say("vhost.create", v.Name, v.Name, "created the vhost %s", quote(v.Name))
		return nil
	})
	return created, err
}

// ErrProtected refuses to delete a protected vhost.
var ErrProtected = errors.New("protected from deletion")

// ProtectVhost protects a vhost from deletion, or ends its protection.
func (t *Table) ProtectVhost(ctx context.Context, by, name string, protected bool) error {
	return t.change(ctx, by, func(e *edit) error {
		v, found := t.vhost(e.rows, name)
		switch {
		case !found:
			return &NotFoundError{"vhost", name}
		case v.Protected == protected:
			return nil
		}
		v.Protected = protected
		e.put(vhostPrefix+name, v)
		e.say("vhost.configure", name, name, "set the protection of the vhost %s from deletion to %t", quote(name), protected)
		return nil
	})
}

// DeleteVhost closes a vhost, so that its grants no longer count. The caller then removes what
// is inside, and calls ForgetVhost. After a crash between the two,
// DeletingVhosts names the vhost.
func (t *Table) DeleteVhost(ctx context.Context, by, name string) error {
	return t.deleteVhost(ctx, by, name, false)
}

func (t *Table) deleteVhost(ctx context.Context, by, name string, orUnserved bool) error {
	return t.change(ctx, by, func(e *edit) error {
		switch v, found := t.vhost(e.rows, name); {
		case !found && !orUnserved:
			return &NotFoundError{"vhost", name}
		case v.Fixed:
			return &FixedError{"vhost", name, t.opts.File}
		case v.Protected:
			return fmt.Errorf("the vhost %s is %w", quote(name), ErrProtected)
		}
		e.put(vhostPrefix+name, Vhost{Deleting: true})
		e.removeGrantsIn(name)
		e.say("vhost.delete", name, name, "deleted the vhost %s", quote(name))
		return nil
	})
}

// removedAtOnce bounds the grants that one transaction removes with their vhost.
const removedAtOnce = logstore.MaxOps / 4

// removeGrantsIn removes grants of a vhost, and reports whether it got to all of them.
func (e *edit) removeGrantsIn(vhost string) (all bool) {
	all = true
	for principal := range e.rows.held {
		e.rows.of(principal, vhost).keys.Scan(func(key string) bool {
			if all = len(e.values) < removedAtOnce; all {
				e.remove(key)
			}
			return all
		})
		if !all {
			break
		}
	}
	return all
}

// DeletingVhosts returns the vhosts that were deleted and whose content may still exist. It leaves
// out one that the settings file has brought back.
func (t *Table) DeletingVhosts() (names []string) {
	t.read(func(r *rows) {
		for name, v := range r.vhosts {
			if v.Deleting && !t.fixed.vhosts[name] {
				names = append(names, name)
			}
		}
	})
	slices.Sort(names)
	return names
}

// ForgetVhost removes the last grants of a deleted vhost whose content is gone, and frees its name.
func (t *Table) ForgetVhost(ctx context.Context, name string) (err error) {
	for more := true; more && err == nil; {
		err = t.change(ctx, "", func(e *edit) error {
			if v := e.rows.vhosts[name]; v == nil || !v.Deleting {
				more = false
			} else if more = !e.removeGrantsIn(name); !more {
				e.remove(vhostPrefix + name)
			}
			return nil
		})
	}
	return err
}
