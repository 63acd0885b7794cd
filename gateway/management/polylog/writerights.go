package polylog

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/preview"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const anonymousWarning = "anonymous clients have only the rights that were granted to them, and no default ones"

func (c *call) listWriteRights() (any, error) {
	name := c.Path["user"]
	all := c.Table.WriteRights(name)
	if _, exists := c.Table.User(name); name != "" && !exists && len(all) == 0 {
		return nil, &access.NotFoundError{What: "user", Name: name}
	}
	slices.SortFunc(all, func(a, b access.WriteRight) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Queue, b.Queue))
	})
	return api.OrEmpty(all), nil
}

// writeRight returns the permission that the path names, with its user and its queue.
func (c *call) writeRight() (access.WriteRight, *access.Principal, access.Resource) {
	w := access.WriteRight{User: c.Path["user"], Vhost: c.Vhost, Queue: c.Path["queue"]}
	id := access.Identity{Name: w.User, Anonymous: w.User == access.AnonymousName}
	return w, c.Table.Principal(id, w.Vhost, ""), access.FindQueue(c.Topics, w.Vhost, w.Queue)
}

func (c *call) putWriteRight() (any, error) {
	w, user, queue := c.writeRight()
	created, err := c.Table.AddWriteRight(c.Ctx, c.By(), w)
	reply := api.Stored(created)
	if user.Denies(access.Put, queue) {
		reply.Warning = "an ACL denies the user Write there, and a deny wins"
	} else if user.Identity().Anonymous {
		reply.Warning = anonymousWarning
	}
	return reply, err
}

func (c *call) deleteWriteRight() (any, error) {
	w, user, queue := c.writeRight()
	return preview.ChangeAccess(c.Call, c.Stats.Links, func(t *access.Table) (api.Reply, error) {
		err := t.DeleteWriteRight(c.Ctx, c.By(), w)
		reply := api.NoContent
		if user.May(access.Put, queue) {
			reply.Warning = "the user can still write there, by its permission or by another ACL"
		}
		return reply, err
	})
}
