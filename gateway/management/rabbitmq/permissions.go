package rabbitmq

import (
	"errors"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func isNotInTable(err error) bool { return errtype.Is[*access.NotFoundError](err) }

// granted returns the response to the PUT of a permission. RabbitMQ returns 400 if the user or
// vhost does not exist.
func granted(created bool, err error) (api.Reply, error) {
	if e, ok := errors.AsType[*access.NotFoundError](err); ok {
		return api.Reply{}, api.Absent(api.BadRequest("%v", err), e.What, e.Name)
	}
	return api.Stored(created), err
}

// checkUser returns errNotFound if the path names a user that neither exists nor has a grant.
func (c *call) checkUser(grants int) error {
	if name := c.Path["user"]; name != "" && grants == 0 {
		if _, found := c.Table.User(name); !found {
			return api.Absent(api.ErrNotFound, "user", name)
		}
	}
	return nil
}

func (c *call) listPermissions() (any, error) {
	all := c.Table.Permissions(c.Path["user"], c.Vhost)
	return api.ListOf(all, definitions.DescribePermission), c.checkUser(len(all))
}

func (c *call) getPermission() (any, error) {
	all := c.Table.Permissions(c.Path["user"], c.Vhost)
	if len(all) == 0 {
		return nil, api.ErrNotFound
	}
	return definitions.DescribePermission(all[0]), nil
}

func (c *call) putPermission(f *api.Fields) (any, error) {
	p, err := definitions.ReadPermission(c.Path["user"], c.Vhost, f)
	if err != nil {
		return nil, err
	}
	return c.changeAccess(func(t *access.Table) (api.Reply, error) { return granted(t.SetPermission(c.Ctx, c.By(), p)) })
}

func (c *call) deletePermission() (any, error) {
	user, reply := c.Path["user"], api.NoContent
	if c.Table.ACLs(c.Vhost, func(a access.ACL) bool { return a.Principal == user && !a.Deny }) != nil {
		reply.Warning = "the user keeps the access that its ACLs allow; see 'polylog permission list-read' and 'list-write'"
	}
	return c.changeAccess(func(t *access.Table) (api.Reply, error) {
		return reply, t.DeletePermission(c.Ctx, c.By(), user, c.Vhost)
	})
}

func (c *call) listTopicPermissions() (any, error) {
	all := c.Table.TopicPermissions(c.Path["user"], c.Vhost)
	return api.ListOf(all, definitions.DescribeTopicPermission), c.checkUser(len(all))
}

func (c *call) getTopicPermissions() (any, error) {
	all := c.Table.TopicPermissions(c.Path["user"], c.Vhost)
	if len(all) == 0 {
		return nil, api.ErrNotFound
	}
	return api.ListOf(all, definitions.DescribeTopicPermission), nil
}

func (c *call) putTopicPermission(f *api.Fields) (any, error) {
	p, err := definitions.ReadTopicPermission(c.Path["user"], c.Vhost, f)
	if err != nil {
		return nil, err
	}
	return c.changeAccess(func(t *access.Table) (api.Reply, error) { return granted(t.SetTopicPermission(c.Ctx, c.By(), p)) })
}

func (c *call) deleteTopicPermissions() (any, error) {
	return c.changeAccess(func(t *access.Table) (api.Reply, error) {
		return api.NoContent, t.DeleteTopicPermissions(c.Ctx, c.By(), c.Path["user"], c.Vhost, c.Path["exchange"])
	})
}
