package management

import (
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func isNotInTable(err error) bool { return errors.As(err, new(*access.NotFoundError)) }

// granted returns the answer to the PUT of a grant. RabbitMQ answers 400 if its user or vhost is absent.
func granted(created bool, err error) (any, error) {
	if isNotInTable(err) {
		return nil, badRequest("%v", err)
	}
	return stored(created), err
}

// checkUser returns errNotFound if the path names a user that neither exists nor has a grant.
func (c *call) checkUser(grants int) error {
	if name := c.path["user"]; name != "" && grants == 0 {
		if _, found := c.table.User(name); !found {
			return errNotFound
		}
	}
	return nil
}

func describePermission(p access.Permission) object {
	return object{"user": p.User, "vhost": p.Vhost, "configure": p.Configure, "write": p.Write, "read": p.Read}
}

func readPermission(user, vhost string, f *fields) (access.Permission, error) {
	p := access.Permission{
		User: user, Vhost: vhost, Configure: f.required("configure"), Write: f.required("write"), Read: f.required("read"),
	}
	return p, f.err
}

func (c *call) listPermissions() (any, error) {
	all := c.table.Permissions(c.path["user"], c.vhost)
	return listOf(all, describePermission), c.checkUser(len(all))
}

func (c *call) getPermission() (any, error) {
	all := c.table.Permissions(c.path["user"], c.vhost)
	if len(all) == 0 {
		return nil, errNotFound
	}
	return describePermission(all[0]), nil
}

func (c *call) putPermission() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	p, err := readPermission(c.path["user"], c.vhost, f)
	if err != nil {
		return nil, err
	}
	return granted(c.table.SetPermission(c.ctx, c.by(), p))
}

func (c *call) deletePermission() (any, error) {
	return noContent, c.table.DeletePermission(c.ctx, c.by(), c.path["user"], c.vhost)
}

func describeTopicPermission(p access.TopicPermission) object {
	return object{"user": p.User, "vhost": p.Vhost, "exchange": p.Exchange, "write": p.Write, "read": p.Read}
}

func readTopicPermission(user, vhost string, f *fields) (access.TopicPermission, error) {
	p := access.TopicPermission{
		User: user, Vhost: vhost, Exchange: f.required("exchange"), Write: f.required("write"), Read: f.required("read"),
	}
	return p, f.err
}

func (c *call) listTopicPermissions() (any, error) {
	all := c.table.TopicPermissions(c.path["user"], c.vhost)
	return listOf(all, describeTopicPermission), c.checkUser(len(all))
}

func (c *call) getTopicPermissions() (any, error) {
	all := c.table.TopicPermissions(c.path["user"], c.vhost)
	if len(all) == 0 {
		return nil, errNotFound
	}
	return listOf(all, describeTopicPermission), nil
}

func (c *call) putTopicPermission() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	p, err := readTopicPermission(c.path["user"], c.vhost, f)
	if err != nil {
		return nil, err
	}
	return granted(c.table.SetTopicPermission(c.ctx, c.by(), p))
}

func (c *call) deleteTopicPermissions() (any, error) {
	return noContent, c.table.DeleteTopicPermissions(c.ctx, c.by(), c.path["user"], c.vhost, c.path["exchange"])
}
