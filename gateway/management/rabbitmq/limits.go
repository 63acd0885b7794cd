package rabbitmq

import (
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// listLimits lists the vhosts or users that have any limit.
func (c *call) listLimits(holders []policy.Holder) api.List {
	var all []object
	for _, h := range holders {
		if limits := c.Policies().Limits(h); len(limits) > 0 {
			all = append(all, object{h.Title(): h.Name, "value": limits})
		}
	}
	return api.ListOf(all, func(o object) object { return o })
}

func (c *call) listVhostLimits() (any, error) {
	var holders []policy.Holder
	for _, p := range c.Visible() {
		holders = append(holders, definitions.LimitsOfVhost(p.Vhost()))
	}
	return c.listLimits(holders), nil
}

func (c *call) listUserLimits() (any, error) {
	if c.Path["user"] != "" {
		h, err := c.holder()
		return c.listLimits([]policy.Holder{h}), err
	}
	var holders []policy.Holder
	for _, u := range c.Table.Users() {
		holders = append(holders, definitions.LimitsOfUser(u.Name))
	}
	return c.listLimits(holders), nil
}

// holder returns the vhost or the user that the path names.
func (c *call) holder() (policy.Holder, error) {
	if c.Vhost != "" {
		return definitions.LimitsOfVhost(c.Vhost), nil
	}
	if _, found := c.Table.User(c.Path["user"]); !found {
		return policy.Holder{}, api.Absent(api.ErrNotFound, "user", c.Path["user"])
	}
	return definitions.LimitsOfUser(c.Path["user"]), nil
}

func (c *call) putLimit() (any, error) {
	h, err := c.holder()
	if err != nil {
		return nil, err
	}
	f, err := c.Fields()
	if err != nil {
		return nil, err
	}
	limits, err := definitions.ReadLimits(h, object{c.Path["name"]: f.Values["value"]})
	if err == nil {
		err = definitions.SetLimits(c.Call, h, limits)
	}
	return api.NoContent, err
}

func (c *call) deleteLimit() (any, error) {
	h, err := c.holder()
	if err == nil {
		err = c.Policies().ClearLimit(c.Ctx, h, c.Path["name"])
	}
	if err == nil {
		c.Log.Infof("%q cleared the limit %s of the %s %q", c.By(), c.Path["name"], h.Title(), h.Name)
	}
	return api.NoContent, err
}

// removeUser deletes a user with its limits.
func (c *call) removeUser(t *access.Table, name string) error {
	if err := t.DeleteUser(c.Ctx, c.By(), name); err != nil || t != c.Table { // a draft has no limits
		return err
	}
	return c.Policies().ClearLimits(c.Ctx, definitions.LimitsOfUser(name))
}
