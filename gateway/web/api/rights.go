package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *Call) authorize(rt *Route) (err error) {
	c.route = rt
	if c.Caller.Table != nil {
		err = c.Caller.Table.AllowTag(c.Caller.Identity, rt.Tag)
	}
	if err != nil || c.Vhost == "" {
		return err
	}
	if !rt.AnyVhost {
		if _, exists := c.Table.Vhost(c.Vhost); !exists && strings.HasPrefix(rt.Path, "polylog/") {
			return httpcall.Refuse(http.StatusNotFound, "%s", c.thereIsNo("vhost", c.Vhost))
		} else if !exists {
			return Absent(ErrNotFound, "vhost", c.Vhost) // tools expect RabbitMQ's error text
		}
	}
	onlyLooks := !slices.ContainsFunc(rt.Needs, func(n Need) bool { return (n.Right|n.Or)&^(access.Describe|access.DescribeConfigs) != 0 })
	if onlyLooks && !rt.Enters && c.SeesAll() {
		c.Principal = access.Unrestricted(c.By(), c.Vhost)
		return nil
	}
	c.Principal, err = c.Caller.Enter(c.Vhost)
	for i := 0; err == nil && i < len(rt.Needs); i++ {
		err = c.allow(rt.Needs[i])
	}
	return err
}

func (c *Call) allow(n Need) error {
	switch name := c.Path[n.On]; n.On {
	case "queue", "topic":
		if n.Or != 0 && c.Principal.May(n.Or, access.FindQueue(c.Topics, c.Vhost, name)) {
			return nil
		}
		if c.route.SaysTopic {
			if _, err := c.Topics.Find(c.Vhost, name); err != nil || n.Right == access.Create {
				return c.Principal.Allow(n.Right, access.TopicNamed(name))
			}
		}
		return c.Queues.Allow(c.Principal, n.Right, name)
	case "group":
		return c.Principal.Allow(n.Right, access.Group(name))
	case "client":
		return c.Sessions.AllowDelete(c.Principal, name)
	case "mqtt_topic":
		return c.Sessions.AllowDeleteRetained(c.Principal, name)
	}
	name := c.ExchangeName(n.On)
	if name == "" && n.Right == access.Publish {
		return nil // the handler checks the put permission on the queues that the message names
	}
	return c.Principal.Allow(n.Right, access.Exchange(name))
}

// ExchangeName returns the exchange that a wildcard of the path names.
func (c *Call) ExchangeName(wildcard string) string {
	if name := c.Path[wildcard]; name != access.DefaultExchange {
		return name
	}
	return ""
}

// By returns the caller's name, for the log.
func (c *Call) By() string { return c.Caller.Identity.Name }

// SeesAll reports whether the caller may view every vhost. A caller without an access table is
// http.secret or the broker itself.
func (c *Call) SeesAll() bool {
	return c.Caller.Table == nil || c.Table.HasTag(c.Caller.Identity, access.TagMonitoring)
}

// Visible returns the caller's principal in each vhost that the caller may view. If the path names
// a vhost, it returns only that one.
func (c *Call) Visible() (all []*access.Principal) {
	seesAll := c.SeesAll()
	for _, v := range c.Table.Vhosts() {
		if c.Vhost != "" && c.Vhost != v.Name {
			continue
		}
		if seesAll {
			all = append(all, access.Unrestricted(c.By(), v.Name))
		} else if p := c.Table.Principal(c.Caller.Identity, v.Name, ""); p.Err() == nil {
			all = append(all, p)
		}
	}
	return all
}

// QueuesOf returns the topics of a vhost that a principal may see, without the broker's own.
func (c *Call) QueuesOf(p *access.Principal) ([]*topic.Topic, error) {
	all, err := c.Topics.List(p.Vhost())
	seesAll := p.IsUnrestricted()
	return slices.DeleteFunc(all, func(t *topic.Topic) bool {
		return t.Internal || t.IsDeletedQueue() || !seesAll && !p.May(access.Describe, access.Topic(t))
	}), err
}

func (c *Call) FindQueue() (*topic.Topic, error) {
	t, err := c.Topics.FindQueue(c.Vhost, c.Path["queue"])
	if IsGone(err) || err == nil && t.Internal {
		return nil, Absent(ErrNotFound, "queue", c.Path["queue"])
	}
	return t, err
}

// ExchangesOf returns the exchanges that the principals may see in their vhosts.
func (c *Call) ExchangesOf(vhosts ...*access.Principal) (all []exchange.Declaration) {
	for _, p := range vhosts {
		all = append(all, slices.DeleteFunc(c.Router.Exchanges(p.Vhost()), func(d exchange.Declaration) bool {
			return !p.May(access.Describe, access.Exchange(d.Name))
		})...)
	}
	return all
}

func (c *Call) SeesEnds(p *access.Principal, b exchange.Binding) bool {
	destination := access.Exchange(b.Destination)
	if !b.ToExchange {
		destination = access.FindQueue(c.Topics, b.Namespace, b.Destination)
	}
	return p.May(access.Describe, access.Exchange(b.Source)) && p.May(access.Describe, destination)
}
