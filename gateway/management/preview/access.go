package preview

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// namesShown bounds the names in the text of one effect.
const namesShown = 5

// ChangeAccess serves a change of users or permissions. change may be called with a draft of the
// table first, so it must have no other effect.
func ChangeAccess(c *api.Call, runner *links.Runner, change func(*access.Table) (api.Reply, error)) (any, error) {
	if c.IsGuarded() || c.Parameters.IsDryRun() {
		KeepAdministrator(c)
	}
	return c.Guard(func() ([]api.Effect, error) {
		draft := c.Table.Draft()
		if _, err := change(draft); err != nil {
			return nil, err
		}
		return Access(c, runner, draft)
	}, func() (api.Reply, error) { return change(c.Table) })
}

// KeepAdministrator makes the call's changes fail if they would remove the last administrator. A
// caller with a token or an external account keeps its own access, and may remove all users.
func KeepAdministrator(c *api.Call) {
	if c.Caller.Identity.Kind() == access.LocalIdentity {
		c.Ctx = access.KeepingAdministrator(c.Ctx)
	}
}

// Access returns the effects of the changes that were made to a draft of the table.
func Access(c *api.Call, runner *links.Runner, draft *access.Table) (effects []api.Effect, _ error) {
	changed, uses := draft.Drafted(), map[string][]use{}
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		old, existed := c.Table.User(name)
		next, exists := draft.User(name)
		id := access.Identity{Name: name, Anonymous: name == access.AnonymousName}
		lose := func(vhost, what, text string) {
			effects = append(effects, api.Effect{
				Kind: "access", Vhost: vhost, Name: name, Part: what, Named: true, Text: fmt.Sprintf("the user %q loses %s", name, text),
			})
		}
		if !existed && !id.Anonymous {
			continue
		}
		for _, tag := range old.Tags {
			if !draft.HasTag(id, tag) {
				lose("", tag, "the tag "+tag)
			}
		}
		if exists && (old.Hash != "" || old.Verifiers != nil) && next.Hash == "" && len(next.Verifiers) == 0 {
			lose("", "password", "its password")
		}
		if !changed[name] {
			continue
		}
		for _, v := range c.Table.Vhosts() {
			before, after := c.Table.Principal(id, v.Name, ""), draft.Principal(id, v.Name, "")
			if before.Err() != nil {
				continue
			}
			if after.Err() != nil {
				lose(v.Name, "vhost", fmt.Sprintf("all access to vhost %q, and its connections there", v.Name))
				continue
			}
			if uses[v.Name] == nil {
				var err error
				if uses[v.Name], err = usesOf(c, v.Name); err != nil {
					return nil, err
				}
			}
			lost := lostUses(uses[v.Name], before, after)
			for _, right := range slices.Sorted(maps.Keys(lost)) {
				lose(v.Name, right, fmt.Sprintf("%s in vhost %q on %s", right, v.Name, someOf(lost[right])))
			}
		}
	}
	return append(effects, stops(runner.StoppedByAccess(draft))...), nil
}

// use is something that a client can do with an existing name.
type use struct {
	permission string
	right      access.Right
	on         access.Resource
	key        *string // of a binding from the exchange
}

func (u use) isAllowed(p *access.Principal) bool {
	return p.May(u.right, u.on) && (u.key == nil || p.MayUseKey(u.right, u.on.Name, *u.key))
}

func usesOf(c *api.Call, vhost string) (all []use, _ error) {
	topics, err := c.QueuesOf(access.Unrestricted("", vhost))
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		on := access.Topic(t)
		all = append(all, use{"configure", access.Delete, on, nil}, use{"write", access.Put, on, nil}, use{"write", access.Bind, on, nil},
			use{"read", access.Read, on, nil}, use{"read", access.Take, on, nil})
	}
	for _, x := range c.Router.Exchanges(vhost) {
		if x.Name == "" { // the uses of queues cover it
			continue
		}
		on := access.Exchange(x.Name)
		all = append(all, use{"configure", access.Create, on, nil}, use{"write", access.Publish, on, nil}, use{"read", access.Read, on, nil})
		for _, key := range BindingKeys(c, vhost, x.Name) {
			all = append(all, use{"write", access.Publish, on, &key}, use{"read", access.Read, on, &key})
		}
	}
	groups, err := c.Groups.Summaries(vhost)
	for _, g := range groups {
		all = append(all, use{"read", access.Read, access.Group(g.Name), nil})
	}
	return all, err
}

// BindingKeys returns the keys with which a topic exchange is bound, in order. They are the only
// keys that a topic permission can be tried with.
func BindingKeys(c *api.Call, vhost, name string) (keys []string) {
	if x, err := c.Router.Exchange(vhost, name); err == nil && x.Type == "topic" {
		for _, b := range c.Router.BindingsFrom(vhost, name) {
			keys = append(keys, b.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// lostUses returns the quoted names on which a principal loses something, by permission.
func lostUses(uses []use, before, after *access.Principal) map[string][]string {
	lost := map[string][]string{}
	for _, u := range uses {
		if u.key != nil && !after.May(u.right, u.on) || u.isAllowed(after) || !u.isAllowed(before) {
			continue
		}
		name := strconv.Quote(u.on.Name)
		if u.key != nil {
			name = fmt.Sprintf("the key %q of %s", *u.key, name)
		}
		if names := lost[u.permission]; len(names) == 0 || names[len(names)-1] != name {
			lost[u.permission] = append(names, name)
		}
	}
	return lost
}

func someOf(names []string) string {
	if len(names) > namesShown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namesShown], ", "), len(names)-namesShown)
	}
	return strings.Join(names, ", ")
}
