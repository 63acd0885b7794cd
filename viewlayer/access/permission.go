package access

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/internal/extauth"
)

// Permission is RabbitMQ's view of a user's rights in a vhost: three unanchored expressions over
// the names of queues, topics, exchanges and groups.
type Permission struct {
	User      string `json:"user"`
	Vhost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

func everything(user, vhost string) Permission { return Permission{user, vhost, ".*", ".*", ".*"} }

// Check reports a name or an expression that is not allowed. The error is an *InvalidError.
func (p Permission) Check() error {
	return cmp.Or(checkName("user", p.User), checkName("vhost", p.Vhost), CheckPatterns(p.Configure, p.Write, p.Read))
}

// permissionRow is a compiled Permission. A token's scopes become one too.
type permissionRow struct {
	Permission
	configure, write, read matcher
}

// allPermission allows everything. The built-in guest and anonymous clients have it.
var allPermission = &permissionRow{everything("", ""), matchAll, matchAll, matchAll}

func (p *permissionRow) holder() holder { return holder{p.User, p.Vhost} }

func (p *permissionRow) prepare() error {
	var configure, write, read error
	p.configure, configure = compileOnUse(p.Configure)
	p.write, write = compileOnUse(p.Write)
	p.read, read = compileOnUse(p.Read)
	return cmp.Or(checkName("user", p.User), checkName("vhost", p.Vhost), configure, write, read)
}

func (p *permissionRow) index(g *grants, add bool) {
	g.permission = nil
	if add {
		g.permission = p
	}
}

func (p *permissionRow) allowsAll() bool {
	return matchesAll(p.Configure) && matchesAll(p.Write) && matchesAll(p.Read)
}

// rightSource says which part of a permission gives some rights.
type rightSource struct {
	rights     Right
	permission string
	exchange   string // if set, the permission must match this name instead of the resource's
}

var rightSources = [...]rightSource{
	{Create | Delete | Alter | AlterConfigs, extauth.Configure, ""},
	{Read | Take, extauth.Read, ""},
	{Publish | Bind, extauth.Write, ""},
	{Put, extauth.Write, ""},
	{Put, extauth.Write, DefaultExchange},
}

func (s rightSource) covers(r Resource) bool {
	if s.exchange != "" {
		return r.Kind == KindTopic
	}
	return s.rights != Put || !r.queue // in RabbitMQ, write on a queue's name allows only bindings
}

func (p *permissionRow) matcherOf(permission string) matcher {
	switch permission {
	case extauth.Configure:
		return p.configure
	case extauth.Write:
		return p.write
	}
	return p.read
}

// rights returns the subset of the wanted rights that the permission grants on a resource. After an
// error, the result may be incomplete.
func (p *permissionRow) rights(wanted Right, r Resource) (given Right, err error) {
	given = Describe | DescribeConfigs
	if r.Kind == KindCluster {
		return given, nil
	}
	for _, source := range &rightSources {
		if wanted&source.rights&^given != 0 && source.covers(r) {
			matches, failure := p.matcherOf(source.permission)(cmp.Or(source.exchange, r.Name))
			err = errors.Join(err, failure)
			if matches {
				given |= source.rights
			}
		}
	}
	return given, err
}

func (t *Table) permission(r *rows, user, vhost string) *permissionRow {
	switch {
	case t.fixed.users[user] != nil:
		return cmp.Or(t.fixed.permissions[holder{user, vhost}], t.fixed.permissions[holder{user, Everyone}])
	case t.isBuiltIn(r, user):
		return allPermission
	}
	return r.of(user, vhost).permission
}

// Permissions returns the permissions of a user in a vhost, ordered by both. An empty name matches
// all.
func (t *Table) Permissions(user, vhost string) (list []Permission) {
	t.read(func(r *rows) {
		t.eachHolder(r, user, vhost, func(h holder) {
			if row := t.permission(r, h.principal, h.vhost); row != nil {
				p := row.Permission
				p.User, p.Vhost = h.principal, h.vhost
				list = append(list, p)
			}
		})
	})
	return list
}

// eachHolder calls f in order for the principals and vhosts that may have grants. An empty name
// matches all.
func (t *Table) eachHolder(r *rows, user, vhost string, f func(holder)) {
	users, vhosts := []string{user}, t.vhostNames(r)
	if user == "" {
		users = []string{GuestName}
		for name := range r.held {
			users = append(users, name)
		}
		for name := range t.fixed.users {
			users = append(users, name)
		}
		slices.Sort(users)
	}
	for _, name := range slices.Compact(users) {
		candidates := vhosts
		if vhost != "" {
			candidates = []string{vhost}
		} else if t.fixed.users[name] == nil && !t.isBuiltIn(r, name) {
			candidates = sortedKeys(r.held[name])
		}
		for _, v := range candidates {
			if t.hasVhost(r, v) {
				f(holder{name, v})
			}
		}
	}
}

// SetPermission creates or replaces a user's permission in a vhost.
func (t *Table) SetPermission(ctx context.Context, by string, p Permission) (created bool, err error) {
	if err := p.Check(); err != nil {
		return false, err
	}
	err = t.change(ctx, by, func(e *edit) (err error) {
		created, err = e.setPermission(p)
		return err
	})
	return created, err
}

func (e *edit) setPermission(p Permission) (created bool, err error) {
	if err := e.checkHolder(holder{p.User, p.Vhost}); err != nil {
		return false, err
	}
	old := e.t.permission(e.rows, p.User, p.Vhost)
	switch {
	case old != nil && old.Configure == p.Configure && old.Write == p.Write && old.Read == p.Read:
		return false, nil
	case e.t.fixed.users[p.User] != nil:
		return false, &FixedError{"user", p.User, e.t.opts.File}
	}
	e.replaceGuest(p.User)
	e.put(rowKey(permissionPrefix, p.User, p.Vhost), p)
	e.say("permission.set", p.Vhost, p.User, "set the permission of %s in vhost %s: configure %q, write %q, read %q",
		quote(p.User), quote(p.Vhost), p.Configure, p.Write, p.Read)
	return old == nil, nil
}

// DeletePermission deletes a user's permission in a vhost.
func (t *Table) DeletePermission(ctx context.Context, by, user, vhost string) error {
	return t.change(ctx, by, func(e *edit) error {
		switch {
		case !t.hasVhost(e.rows, vhost) || t.permission(e.rows, user, vhost) == nil:
			return &NotFoundError{"permission of", user}
		case t.fixed.users[user] != nil:
			return &FixedError{"user", user, t.opts.File}
		}
		e.replaceGuest(user)
		e.remove(rowKey(permissionPrefix, user, vhost))
		e.keepExempt(holder{user, vhost})
		e.say("permission.delete", vhost, user, "deleted the permission of %s in vhost %s", quote(user), quote(vhost))
		return nil
	})
}
