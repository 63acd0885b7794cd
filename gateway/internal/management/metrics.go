package management

import (
	"context"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Depths returns the sums of the last sample of all queues, or nil if they cannot be counted.
func (a *API) Depths(ctx context.Context) *metrics.Depths {
	var sum tally
	var err error
	if sampled := a.samples.totals.Load(); sampled != nil {
		sum = sampled.all
	} else {
		c := &call{API: a, ctx: ctx}
		sum, err = c.sumQueues(c.visible()...)
	}
	if err != nil {
		return nil
	}
	return &metrics.Depths{Queues: sum.queues, Ready: sum.ready, Unacknowledged: sum.unacknowledged, Backlog: sum.backlog}
}

// ServeObjects answers /metrics/per-object with the objects that the caller may see. The parameter
// vhost narrows them to one.
func (a *API) ServeObjects(caller httpcall.Caller, w http.ResponseWriter, r *http.Request) {
	c := &call{API: a, ctx: r.Context(), caller: caller, vhost: r.URL.Query().Get("vhost")}
	o := &metrics.Objects{Node: a.Cluster.Node, Cluster: a.Cluster.Name}
	leads, principals := a.Cluster.Self(false).Leads, map[string]*access.Principal{}
	for _, p := range c.visible() {
		principals[p.Vhost()] = p
		if err := c.addObjects(o, p, leads); err != nil {
			WriteError(w, err)
			return
		}
	}
	for _, count := range a.exchangeCounts() {
		if p := principals[count.Namespace]; p != nil && p.May(access.Describe, access.Exchange(count.Name)) {
			o.Exchanges = append(o.Exchanges, count)
		}
	}
	o.Write(w)
}

func (c *call) addObjects(o *metrics.Objects, p *access.Principal, leads bool) error {
	all, err := c.queuesOf(p)
	if err != nil {
		return err
	}
	for _, t := range all {
		q := metrics.Queue{Topic: t}
		if leads {
			census, err := c.queueCensus()
			if err != nil {
				return err
			}
			q.Depth = new(census.Of(t))
		}
		o.Queues = append(o.Queues, q)
	}
	if !leads {
		return nil
	}
	inventory := topicapi.NewInventory(c.ctx, c.views(), p)
	groups, err := inventory.Groups()
	for i := range groups {
		d := inventory.DescribeGroup(&groups[i])
		g := metrics.Group{Vhost: p.Vhost(), Name: d.Name, Members: len(d.Members), Lag: map[string]int64{}}
		for _, progress := range d.Topics {
			g.Lag[progress.Topic] = progress.Lag
		}
		o.Groups = append(o.Groups, g)
	}
	return err
}
