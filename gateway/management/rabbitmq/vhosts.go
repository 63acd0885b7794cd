package rabbitmq

import (
	"errors"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

func (c *call) describeVhost(p *access.Principal) (object, error) {
	v, found := c.Table.Vhost(p.Vhost())
	if !found {
		return nil, api.ErrNotFound
	}
	o := definitions.VhostDefinition(v)
	o["tracing"], o["polylog"] = false, object{"in_settings": v.Fixed}
	o[definitions.ProtectedField] = v.Protected
	if p.IsUnrestricted() { // the sums cover all queues
		o["message_stats"] = stats.QueueStats(c.VhostReading(v.Name))
	}
	o["cluster_state"] = c.vhostStates()
	sum, err := c.SumQueues(p)
	return sum.WithDepths(o), err
}

// vhostStates is the same for all vhosts, because each runs on every live node.
func (c *call) vhostStates() object {
	states := object{c.Stats.Cluster.Node: "running"}
	if c.Stats.Cluster.Others != nil {
		for name, isLive := range c.Stats.Cluster.Others() {
			states[name] = "nodedown"
			if isLive {
				states[name] = "running"
			}
		}
	}
	return states
}

func (c *call) listVhosts() (any, error) {
	var l api.List
	for _, p := range c.Visible() {
		l = append(l, api.Item{Name: p.Vhost(), Describe: func() (object, error) { return c.describeVhost(p) }})
	}
	return l, nil
}

func (c *call) getVhost() (any, error) {
	for _, p := range c.Visible() {
		return c.describeVhost(p)
	}
	return nil, api.ErrNotFound
}

func (c *call) putVhost(f *api.Fields) (any, error) {
	v, err := definitions.ReadVhost(c.Call, c.Vhost, f)
	if err != nil {
		return nil, err
	}
	created, err := definitions.SetVhost(c.Call, v)
	return api.Stored(created), err
}

// protectVhost returns the route that protects a vhost from deletion, or ends the protection.
func protectVhost(protected bool) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return api.NoContent, c.Table.ProtectVhost(c.Ctx, c.By(), c.Vhost, protected)
	}
}

func (c *call) deleteVhost() (any, error) {
	answer, err := definitions.DeleteVhost(c.Call, c.Stats.Links, c.Vhost)
	if errors.Is(err, access.ErrProtected) {
		return nil, httpcall.Refuse(http.StatusPreconditionFailed, "%v; run `polylog vhost unprotect` first", err)
	}
	return answer, err
}
