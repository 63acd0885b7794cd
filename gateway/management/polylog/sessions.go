package polylog

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// listedBodyMax is how much of a retained message a list shows.
const listedBodyMax = 256

// backlogTopicsMax limits how many topics are listed in a session's backlog.
const backlogTopicsMax = 100

// listSessions shows a user without the tag monitoring only its own sessions, as with connections.
func (c *call) listSessions() (any, error) {
	var l api.List
	seesAll := c.SeesAll()
	for _, p := range c.Visible() {
		vhost := p.Vhost()
		for client := range c.Sessions.Clients(vhost) {
			if seesAll || c.Sessions.UserOf(vhost, client) == c.By() {
				l = append(l, api.Item{Vhost: vhost, Name: client, Describe: func() (object, error) { return c.describeSession(vhost, client) }})
			}
		}
	}
	return l, nil
}

func (c *call) getSession() (any, error) {
	if !c.SeesAll() && c.Sessions.UserOf(c.Vhost, c.Path["client"]) != c.By() {
		return nil, api.ErrNotFound
	}
	o, err := c.describeSession(c.Vhost, c.Path["client"])
	if err != nil {
		return nil, err
	}
	return o, c.addBacklog(o, c.Path["client"])
}

// addBacklog adds a session's backlog. Lists omit it, because a session with a wildcard requires
// reading every topic.
func (c *call) addBacklog(o object, client string) error {
	lags, err := c.Sessions.Lags(c.Vhost, client)
	if err != nil {
		return err
	}
	lags = slices.DeleteFunc(lags, func(l session.Lag) bool { return !c.Principal.May(access.Describe, access.Topic(l.Topic)) })
	slices.SortFunc(lags, func(a, b session.Lag) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Topic.Name, b.Topic.Name))
	})
	var sum int64
	topics := []object{}
	for _, l := range lags {
		sum += l.Records
		if len(topics) < backlogTopicsMax {
			topics = append(topics, object{"topic": l.Topic.Name, "lag": l.Records})
		}
	}
	o["backlog"] = object{"records": sum, "topics": topics}
	return nil
}

func (c *call) describeSession(vhost, client string) (object, error) {
	d, err := c.Sessions.Describe(vhost, client)
	subscriptions := []object{}
	for _, s := range d.Subscriptions {
		subscriptions = append(subscriptions, object{"filter": s.Filter, "qos": s.QoS})
	}
	o := object{
		"vhost": vhost, "name": client, "user": c.Sessions.UserOf(vhost, client), "connected": d.Online, "node": d.Node,
		"persistent": d.Expiry > 0, "expiry_seconds": int64(d.Expiry), "has_will": d.HasWill,
		"subscription_count": d.SubscriptionCount, "subscriptions": subscriptions,
	}
	if d.Left != 0 {
		o["left_ms"] = d.Left
	}
	if d.Expires != 0 {
		o["expires_ms"] = d.Expires
	}
	return o, err
}

func (c *call) deleteSession() (any, error) {
	err := c.Sessions.Delete(c.Ctx, c.Vhost, c.Path["client"])
	return c.Done(err, "deleted the MQTT session", c.Path["client"])
}

func (c *call) listRetained() (any, error) {
	names, err := c.Sessions.RetainedTopics(c.Principal, c.Query.Get("filter"))
	l := make(api.List, len(names))
	for i, name := range names {
		l[i] = api.Item{Vhost: c.Vhost, Name: name, Describe: func() (object, error) { return c.describeRetained(name, listedBodyMax) }}
	}
	return l, err
}

func (c *call) getRetained() (any, error) {
	return c.describeRetained(c.Path["mqtt_topic"], shownBytesMax)
}

func (c *call) describeRetained(name string, bodyMax int) (object, error) {
	m, time, err := c.Sessions.Retained(c.Principal, name)
	if err != nil {
		return nil, err
	}
	o := describeMQTT(m)
	o["vhost"], o["name"], o["time_ms"], o["body_bytes"] = c.Vhost, name, time, len(m.Payload)
	o["body"], o["body_encoding"] = beginning(m.Payload, bodyMax)
	return o, nil
}

func (c *call) deleteRetained() (any, error) {
	err := c.Sessions.DeleteRetained(c.Ctx, c.Vhost, c.Path["mqtt_topic"])
	return c.Done(err, "deleted the retained message of", c.Path["mqtt_topic"])
}
