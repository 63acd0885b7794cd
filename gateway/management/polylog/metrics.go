package polylog

import (
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// ServeObjects answers /metrics/per-object and /metrics/detailed with the objects that the caller
// may see. The parameter vhost narrows them, and can be repeated.
func ServeObjects(s *stats.Stats, caller httpcall.Caller, w http.ResponseWriter, r *http.Request) {
	query, detailed := r.URL.Query(), r.URL.Path == "/metrics/detailed"
	c, vhosts := &call{s.Reader(&api.Call{Broker: s.Broker, Ctx: r.Context(), Caller: caller})}, query["vhost"]
	if len(vhosts) == 1 {
		c.Vhost = vhosts[0]
	}
	o := &metrics.Objects{Node: s.Cluster.Node, Cluster: s.Cluster.Name}
	leads, principals := s.Cluster.Self(false).Leads, map[string]*access.Principal{}
	for _, p := range c.Visible() {
		if len(vhosts) > 1 && !slices.Contains(vhosts, p.Vhost()) {
			continue
		}
		principals[p.Vhost()] = p
		if err := c.addObjects(o, p, leads, leads && !detailed); err != nil {
			api.WriteError(w, err)
			return
		}
	}
	for _, count := range s.ExchangeCounts() {
		if p := principals[count.Namespace]; p != nil && p.May(access.Describe, access.Exchange(count.Name)) {
			o.Exchanges = append(o.Exchanges, count)
		}
	}
	if detailed {
		o.WriteDetailed(w, query["family"])
		return
	}
	if leads {
		c.addLinks(o)
	}
	o.Write(w)
}

func (c *call) addObjects(o *metrics.Objects, p *access.Principal, leads, withGroups bool) error {
	all, err := c.QueuesOf(p)
	if err != nil {
		return err
	}
	quota := c.Router.Quota(p.Vhost())
	if leads {
		o.Vhosts = append(o.Vhosts, metrics.Vhost{
			Name: p.Vhost(), Bytes: quota.Measure(c.Ctx, vhostquota.Bytes), Quotas: quota.Uses(),
			Groups: quota.Used(vhostquota.Groups), EmptyGroups: quota.Used(vhostquota.EmptyGroups),
		})
	}
	sizes := quota.TopicBytes()
	for _, t := range all {
		q := metrics.Queue{Topic: t, Bytes: sizes[t.Name]}
		if leads {
			queueStats, err := c.QueueCensus()
			if err != nil {
				return err
			}
			q.Depth = new(queueStats.Of(t))
			q.IsDelay = q.Depth.Ready > 0 && c.Queues.IsDelayQueue(t)
		}
		o.Queues = append(o.Queues, q)
	}
	if !withGroups {
		return nil
	}
	within := c.as(p)
	groups, err := within.groups()
	for i := range groups {
		d := within.describeGroup(&groups[i])
		g := metrics.Group{Vhost: p.Vhost(), Name: d.Name, Members: len(d.Members), Lag: map[string]int64{}}
		for _, progress := range d.Topics {
			g.Lag[progress.Topic] = progress.Lag
		}
		o.Groups = append(o.Groups, g)
	}
	return err
}
