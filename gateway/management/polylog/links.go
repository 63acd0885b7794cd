package polylog

import (
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// linkRoutes show, pause and resume links. RabbitMQ's parameter routes create and delete them.
func linkRoutes(with binder) []api.Route {
	const linkPath = "polylog/links/{vhost}/{component}/{link}"
	return []api.Route{
		{Method: get, Path: "polylog/links", Tag: anyUser, Serve: with(strict(plain((*call).listLinks)))},
		{Method: get, Path: "polylog/links/{vhost}", Tag: anyUser, Serve: with(strict(plain((*call).listLinks)))},
		{Method: post, Path: linkPath + "/pause", Tag: access.TagPolicymaker, Serve: with(strict(plain(pauseLink(true, false))))},
		{Method: post, Path: linkPath + "/resume", Tag: access.TagPolicymaker, Serve: with(strict(resumeLink))},
	}
}

func (c *call) listLinks() (any, error) {
	if !c.SeesAll() {
		if err := c.Table.AllowTag(c.Caller.Identity, access.TagPolicymaker); err != nil {
			return nil, err
		}
	}
	return api.OrEmpty(c.ListLinks()), nil
}

func resumeLink(p *httpcall.Parameters) action {
	return pauseLink(false, p.Choice("force", "true", "false") == "true")
}

func pauseLink(paused, force bool) action {
	return func(c *call) (any, error) {
		if c.Caller.Table != nil && !c.Table.HasTag(c.Caller.Identity, admin) {
			if _, err := c.Caller.Enter(c.Vhost); err != nil {
				return nil, err
			}
		}
		p := policy.Parameter{Vhost: c.Vhost, Component: c.Path["component"], Name: c.Path["link"]}
		if err := links.CheckReplay(c.Store, p); err != nil && !paused && !force {
			return nil, err
		}
		return api.NoContent, links.SetPaused(c.Call, p, paused)
	}
}

// preventReplays covers the links of all vhosts, because each can name the call's vhost in a URI.
func (c *call) preventReplays() error {
	everywhere := *c.Call
	everywhere.Vhost = ""
	return links.PreventReplays(c.Call, c.Stats.Reader(&everywhere).ListLinks())
}

func (c *call) addLinks(o *metrics.Objects) {
	seen := map[[4]string]bool{} // an upstream set can create two links with the same labels
	for _, s := range c.ListLinks() {
		if labels := [4]string{s.Vhost, s.Name, s.Kind, s.Object}; !seen[labels] {
			seen[labels] = true
			o.Links = append(o.Links, metrics.Link{
				Vhost: s.Vhost, Name: s.Name, Kind: s.Kind, Object: s.Object, State: s.State, Backlog: s.Backlog, Moved: s.Moved, Undelivered: s.Undelivered,
			})
		}
	}
}
