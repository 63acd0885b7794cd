package management

import (
	"maps"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/policy"
)

func limitsOfVhost(name string) policy.Holder { return policy.Holder{Name: name} }
func limitsOfUser(name string) policy.Holder  { return policy.Holder{Name: name, IsUser: true} }

// listLimits lists the holders that have any limit.
func (c *call) listLimits(holders []policy.Holder) list {
	var all []object
	for _, h := range holders {
		if limits := c.policies().Limits(h); len(limits) > 0 {
			all = append(all, object{h.Title(): h.Name, "value": limits})
		}
	}
	return listOf(all, func(o object) object { return o })
}

func (c *call) listVhostLimits() (any, error) {
	var holders []policy.Holder
	for _, p := range c.visible() {
		holders = append(holders, limitsOfVhost(p.Vhost()))
	}
	return c.listLimits(holders), nil
}

func (c *call) listUserLimits() (any, error) {
	if c.path["user"] != "" {
		h, err := c.holder()
		return c.listLimits([]policy.Holder{h}), err
	}
	var holders []policy.Holder
	for _, u := range c.table.Users() {
		holders = append(holders, limitsOfUser(u.Name))
	}
	return c.listLimits(holders), nil
}

// holder returns the vhost or the user that the path names.
func (c *call) holder() (policy.Holder, error) {
	if c.vhost != "" {
		return limitsOfVhost(c.vhost), nil
	}
	if _, found := c.table.User(c.path["user"]); !found {
		return policy.Holder{}, errNotFound
	}
	return limitsOfUser(c.path["user"]), nil
}

func (c *call) putLimit() (any, error) {
	h, err := c.holder()
	if err != nil {
		return nil, err
	}
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	limits, err := readLimits(h, object{c.path["name"]: f.values["value"]})
	if err == nil {
		err = c.setLimits(h, limits)
	}
	return noContent, err
}

func (c *call) deleteLimit() (any, error) {
	h, err := c.holder()
	if err == nil {
		err = c.policies().ClearLimit(c.ctx, h, c.path["name"])
	}
	if err == nil {
		c.log.Infof("%q cleared the limit %s of the %s %q", c.by(), c.path["name"], h.Title(), h.Name)
	}
	return noContent, err
}

// readLimits checks an object that has limits by their names.
func readLimits(h policy.Holder, o object) (map[string]int64, error) {
	f, limits := &fields{values: o}, map[string]int64{}
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if err := h.CheckLimit(name); err != nil {
			return nil, err
		}
		if !f.has(name) {
			f.refuse(name, "has no value")
		}
		limits[name] = f.number(name, math.MinInt64, math.MaxInt64, 0)
	}
	return limits, f.err
}

// setLimits stores some limits of a holder. Its other limits stay.
func (c *call) setLimits(h policy.Holder, limits map[string]int64) error {
	has := c.policies().Limits(h)
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if most, isSet := has[name]; isSet && most == limits[name] {
			continue
		}
		if err := c.policies().SetLimit(c.ctx, h, name, limits[name]); err != nil {
			return err
		}
		c.log.Infof("%q set the limit %s of the %s %q to %d", c.by(), name, h.Title(), h.Name, limits[name])
	}
	return nil
}

// removeUser deletes a user with its limits.
func (c *call) removeUser(name string) error {
	if err := c.table.DeleteUser(c.ctx, c.by(), name); err != nil {
		return err
	}
	return c.policies().ClearLimits(c.ctx, limitsOfUser(name))
}
