package stats

import (
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ListLinks returns the links of the vhosts that the caller may view, as the leader sees them. The
// tag monitoring or policymaker is needed, because links name the queues of any user.
func (c *Reader) ListLinks() (all []links.Status) {
	if c.Stats.Links == nil || !c.SeesAll() && !c.Table.HasTag(c.Caller.Identity, access.TagPolicymaker) {
		return nil
	}
	var live []links.Status
	for _, r := range c.Ask(Question{Links: true}) {
		for _, s := range r.Links {
			s.Node = r.Name
			live = append(live, s)
		}
	}
	for _, p := range c.Visible() {
		all = append(all, c.Stats.Links.List(p.Vhost(), live, c.QueueCensus)...)
	}
	return all
}
