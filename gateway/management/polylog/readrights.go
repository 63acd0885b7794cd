package polylog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func readRightRoutes(with binder) []api.Route {
	const path = "polylog/read-rights/{vhost}/{user}/{kind}/{name}"
	return []api.Route{
		{Method: get, Path: "polylog/read-rights", Tag: admin, Serve: with((*call).listReadRights)},
		{Method: put, Path: path, Tag: admin, Serve: with((*call).putReadRight)},
		{Method: del, Path: path, Tag: admin, Serve: with((*call).deleteReadRight), DryRun: true},
	}
}

func (c *call) listReadRights() (any, error) {
	all := c.Table.ReadRights()
	slices.SortFunc(all, func(a, b access.ReadRight) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return api.OrEmpty(all), nil
}

// readRight returns the permission that the path names, with its user and its resource.
func (c *call) readRight() (access.ReadRight, *access.Principal, access.Resource) {
	r := access.ReadRight{User: c.Path["user"], Vhost: c.Vhost, Kind: access.Kind(c.Path["kind"]), Name: c.Path["name"]}
	user := c.Table.Principal(access.Identity{Name: r.User, Anonymous: r.User == access.AnonymousName}, r.Vhost, "")
	if r.Kind == access.KindGroup {
		return r, user, access.Group(r.Name)
	}
	return r, user, access.FindQueue(c.Topics, r.Vhost, r.Name)
}

func (c *call) putReadRight() (any, error) {
	r, user, resource := c.readRight()
	created, err := c.Table.AddReadRight(c.Ctx, c.By(), r)
	reply := api.Stored(created)
	if user.Denies(access.Read, resource) {
		reply.Warning = "an ACL denies the user Read there, and a deny wins"
	} else if user.Identity().Anonymous {
		reply.Warning = anonymousWarning
	} else if strings.ContainsAny(r.Name, "*^$") {
		reply.Warning = "the name is taken literally; for a pattern, use 'polylog permission set'"
	}
	return reply, err
}

func (c *call) deleteReadRight() (any, error) {
	r, user, resource := c.readRight()
	return preview.ChangeAccess(c.Call, c.Stats.Links, func(t *access.Table) (api.Reply, error) {
		err := t.DeleteReadRight(c.Ctx, c.By(), r)
		reply := api.NoContent
		if user.May(access.Read, resource) {
			reply.Warning = "the user can still read there, by its permission or by another ACL"
		}
		return reply, err
	})
}
