package rabbitmq

import (
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func (c *call) whoami() (any, error) {
	id := c.Caller.Identity
	return object{"name": id.Name, "tags": api.OrEmpty(c.Table.Tags(id)), "is_internal_user": id.Kind() == access.LocalIdentity}, nil
}

func (c *call) describeUser(u access.User) object {
	o := definitions.UserDefinition(c.Broker, u)
	o["polylog"] = object{"in_settings": u.Fixed}
	return o
}

func (c *call) listUsers() (any, error) { return api.ListOf(c.Table.Users(), c.describeUser), nil }

func (c *call) listUsersWithoutPermissions() (any, error) {
	permitted := map[string]bool{}
	for _, p := range c.Table.Permissions("", "") {
		permitted[p.User] = true
	}
	users := slices.DeleteFunc(c.Table.Users(), func(u access.User) bool { return permitted[u.Name] })
	return api.ListOf(users, c.describeUser), nil
}

func (c *call) getUser() (any, error) {
	u, found := c.Table.User(c.Path["user"])
	if !found {
		return nil, api.ErrNotFound
	}
	return c.describeUser(u), nil
}

func (c *call) putUser(f *api.Fields) (any, error) {
	if _, named := f.Values["tags"]; !named {
		f.Refuse("tags", "is missing")
	}
	u, err := definitions.ReadUser(c.Path["user"], f)
	if err != nil {
		return nil, err
	}
	return c.changeAccess(func(t *access.Table) (api.Reply, error) {
		created, err := definitions.SetUser(c.Call, t, u, c.Request.Header.Get("If-None-Match") == "*")
		return api.Stored(created), err
	})
}

func (c *call) deleteUser() (any, error) {
	return c.changeAccess(func(t *access.Table) (api.Reply, error) { return api.NoContent, c.removeUser(t, c.Path["user"]) })
}

func (c *call) changeAccess(change func(*access.Table) (api.Reply, error)) (any, error) {
	return preview.ChangeAccess(c.Call, c.Stats.Links, change)
}

// deleteUsers deletes several users, and skips those that do not exist.
func (c *call) deleteUsers(f *api.Fields) (any, error) {
	names := f.Words("users")
	if !f.Has("users") {
		f.Refuse("users", "is missing")
	}
	if f.Err != nil {
		return nil, f.Err
	}
	return c.changeAccess(func(t *access.Table) (api.Reply, error) {
		for _, name := range names {
			if err := c.removeUser(t, name); err != nil && !isNotInTable(err) {
				return api.Reply{}, err
			}
		}
		return api.NoContent, nil
	})
}
