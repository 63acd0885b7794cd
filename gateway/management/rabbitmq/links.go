package rabbitmq

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// putLink stores a shovel, an upstream, a set of upstreams or a bridge.
func (c *call) putLink(f *api.Fields) (any, error) {
	p, err := definitions.ReadParameter(c.Vhost, c.Path["component"], c.Path["name"], f)
	if err != nil {
		return nil, err
	}
	warnings, err := links.Check(p)
	if err == nil {
		err = cmp.Or(links.CheckKeys(p), links.CheckEchoes(c.Broker, p))
	}
	if err != nil {
		return nil, api.BadRequest("Validation failed: %v", err) // tools expect RabbitMQ's error text
	}
	if err := links.CheckVhosts(c.Call, p); err != nil {
		return nil, err
	}
	missing, err := links.CheckEnds(c.Call, p)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, missing...)
	created, err := links.Put(c.Call, p, false)
	if err != nil {
		return nil, err
	}
	c.LogChange("set the "+p.Component, p.Name)
	if links.ExpiresWithToken(c.Call) {
		warnings = append(warnings, "the link uses the permissions of a token, and stops forwarding when the token expires")
	}
	answer := api.Stored(created)
	answer.Warning = joinWarnings(append(warnings, c.Stats.Links.WarnOfRemotes(p)))
	return answer, nil
}

// withoutPasswords hides the passwords in a parameter, unless the caller may export the
// definitions.
func (c *call) withoutPasswords(o object) object {
	if value, isStored := o["value"].(json.RawMessage); isStored && !c.Table.HasTag(c.Caller.Identity, admin) {
		o["value"] = links.WithoutPasswords(value)
	}
	return o
}

func (c *call) linksOf(kinds ...string) []links.Status {
	return slices.DeleteFunc(c.ListLinks(), func(s links.Status) bool { return !slices.Contains(kinds, s.Kind) })
}

// describeLink returns the fields that shovels and federation links share, and RabbitMQ's name for
// the state. down is the name to use for a link that is not working.
func (c *call) describeLink(s links.Status, down string) (o object, state string) {
	o = object{"vhost": s.Vhost, "node": s.Node, "timestamp": time.UnixMilli(s.Since).UTC().Format(time.DateTime)}
	switch {
	case s.State == links.Running:
		return o, "running"
	case s.Reason == links.Starting:
		return o, "starting"
	}
	return o, down
}

func reasonOf(s links.Status) string { return strings.TrimSuffix(s.State+": "+s.Reason, ": ") }

func (c *call) describeShovel(s links.Status) object {
	o, state := c.describeLink(s, "terminated")
	o["name"], o["type"], o["state"], o["forwarded"] = s.Name, "dynamic", state, s.Moved
	if state == "terminated" {
		o["reason"] = reasonOf(s)
	}
	for side, p := range map[string]links.Place{"src_": s.Source, "dest_": s.Target} {
		for name, text := range map[string]string{"uri": p.URI, "protocol": "amqp091", "queue": p.Queue, "exchange": p.Exchange, "exchange_key": p.Key} {
			if text != "" {
				o[side+name] = text
			}
		}
	}
	return o
}

func (c *call) listShovels() (any, error) {
	return api.ListOf(c.linksOf(links.Shovel), c.describeShovel), nil
}

func (c *call) getShovel() (any, error) {
	for _, s := range c.linksOf(links.Shovel) {
		if s.Name == c.Path["name"] {
			return c.describeShovel(s), nil
		}
	}
	return nil, api.ErrNotFound
}

func (c *call) deleteShovel() (any, error) {
	c.Path["component"] = links.Shovel
	return c.deleteParameter()
}

// restartShovel also resumes a shovel that is paused.
func (c *call) restartShovel() (any, error) {
	if err := c.mayMakePolicies(c.Vhost); err != nil {
		return nil, err
	}
	p := policy.Parameter{Vhost: c.Vhost, Component: links.Shovel, Name: c.Path["name"]}
	if err := links.CheckReplay(c.Store, p); err != nil {
		return nil, err
	}
	return c.Done(links.SetPaused(c.Call, p, false), "restarted the shovel", p.Name)
}

func (c *call) listFederationLinks() (any, error) {
	return api.ListOf(c.linksOf(links.FederatedExchange, links.FederatedQueue), func(s links.Status) object {
		o, state := c.describeLink(s, "error")
		o["upstream"], o["uri"], o["status"] = s.Name, s.Source.URI, state
		if state == "error" {
			o["error"] = reasonOf(s)
		}
		if s.Kind == links.FederatedQueue {
			o["type"], o["queue"], o["upstream_queue"] = "queue", s.Object, s.Source.Queue
		} else {
			o["type"], o["exchange"], o["upstream_exchange"] = "exchange", s.Object, s.Source.Exchange
		}
		return o
	}), nil
}
