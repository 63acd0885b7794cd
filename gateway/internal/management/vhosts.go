package management

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

const protectedField = "protected_from_deletion"

func vhostDefinition(v access.Vhost) object {
	metadata := object{
		"description": v.Description, "tags": orEmpty(v.Tags), "default_queue_type": cmp.Or(v.DefaultQueueType, "classic"),
	}
	if v.Protected {
		metadata[protectedField] = true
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
	o[protectedField] = v.Protected
	if p.IsUnrestricted() { // the sums cover all queues
		o["message_stats"] = queueStats(c.vhostReading(v.Name))
	}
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

// readVhost takes each field from the object itself, or else from its metadata. A vhost stays
// protected unless the object says otherwise.
func (c *call) readVhost(name string, f *fields) (access.Vhost, error) {
	metadata := &fields{values: f.object("metadata")}
	of := func(field string) *fields {
		if f.has(field) {
			return f
		}
		return metadata
	}
	v := access.Vhost{Name: name, Description: of("description").text("description"), Tags: of("tags").words("tags")}
	old, _ := c.table.Vhost(name)
	v.Protected = of(protectedField).flag(protectedField, old.Protected)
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
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	v, err := c.readVhost(c.vhost, f)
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

// protectVhost returns the route that protects a vhost from deletion, or ends the protection.
func protectVhost(protected bool) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return noContent, c.table.ProtectVhost(c.ctx, c.by(), c.vhost, protected)
	}
}

func (c *call) deleteVhost() (any, error) {
	err := c.table.DeleteVhost(c.ctx, c.by(), c.vhost)
	if errors.Is(err, access.ErrProtected) {
		return nil, httpcall.Refuse(http.StatusPreconditionFailed, "%v; `polylog vhost unprotect` ends that", err)
	}
	if err != nil {
		return nil, err
	}
	return noContent, c.emptyVhost(c.ctx, c.vhost)
}
