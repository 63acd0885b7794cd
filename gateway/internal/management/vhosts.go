package management

import (
	"cmp"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

func vhostDefinition(v access.Vhost) object {
	metadata := object{
		"description": v.Description, "tags": orEmpty(v.Tags), "default_queue_type": cmp.Or(v.DefaultQueueType, "classic"),
	}
	return object{
		"name": v.Name, "metadata": metadata,
		"description": metadata["description"], "tags": metadata["tags"], "default_queue_type": metadata["default_queue_type"],
	}
}

func (c *call) describeVhost(p *access.Principal) (object, error) {
	v, found := c.table.Vhost(p.Vhost())
	if !found {
		return nil, errNotFound
	}
	o := vhostDefinition(v)
	o["tracing"], o["polylog"] = false, object{"in_settings": v.Fixed}
	o["cluster_state"] = c.vhostStates()
	sum, err := c.sumQueues(p)
	return sum.withDepths(o), err
}

// vhostStates is the same for all vhosts, because each runs on every live node.
func (c *call) vhostStates() object {
	states := object{c.Cluster.Node: "running"}
	if c.Cluster.Others != nil {
		for name, isLive := range c.Cluster.Others() {
			if states[name] = "nodedown"; isLive {
				states[name] = "running"
			}
		}
	}
	return states
}

func (c *call) listVhosts() (any, error) {
	var l list
	for _, p := range c.visible() {
		l = append(l, item{name: p.Vhost(), describe: func() (object, error) { return c.describeVhost(p) }})
	}
	return l, nil
}

func (c *call) getVhost() (any, error) {
	for _, p := range c.visible() {
		return c.describeVhost(p)
	}
	return nil, errNotFound
}

// readVhost takes each field from the object itself, or else from its metadata.
func readVhost(name string, f *fields) (access.Vhost, error) {
	metadata := &fields{values: f.object("metadata")}
	of := func(field string) *fields {
		if f.has(field) {
			return f
		}
		return metadata
	}
	v := access.Vhost{Name: name, Description: of("description").text("description"), Tags: of("tags").words("tags")}
	switch kind := of("default_queue_type").text("default_queue_type"); kind {
	case "", "undefined", "classic": // RabbitMQ 3.13 exports "undefined"
	case "quorum", "stream":
		v.DefaultQueueType = kind
	default:
		f.refuse("default_queue_type", "must be classic, quorum or stream")
	}
	if f.flag("tracing", false) {
		f.refuse("tracing", "is not served")
	}
	return v, cmp.Or(f.err, metadata.err)
}

func (c *call) putVhost() (any, error) {
	f, err := c.body()
	if err != nil {
		return nil, err
	}
	v, err := readVhost(c.vhost, f)
	if err != nil {
		return nil, err
	}
	created, err := c.setVhost(v)
	return stored(created), err
}

// setVhost first finishes the deletion of an earlier vhost of the same name.
func (c *call) setVhost(v access.Vhost) (created bool, err error) {
	if err := c.finishDeletion(c.ctx, v.Name); err != nil {
		return false, err
	}
	return c.table.SetVhost(c.ctx, c.by(), v)
}

func (c *call) deleteVhost() (any, error) {
	if err := c.table.DeleteVhost(c.ctx, c.by(), c.vhost); err != nil {
		return nil, err
	}
	return noContent, c.emptyVhost(c.ctx, c.vhost)
}
