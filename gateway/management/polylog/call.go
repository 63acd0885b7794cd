// Package polylog implements the routes under /api/polylog/, for features that RabbitMQ's API
// lacks: topics, groups, sessions, imports and peeking at messages (docs/reference/management.md).
// openapi.yaml specifies them. Start with routes.go.
package polylog

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type object = map[string]any

// call is a request with access to the cluster's statistics.
type call struct{ *stats.Reader }

// as returns a copy of the call with a principal's vhost and permissions, for a list that spans
// vhosts.
func (c *call) as(p *access.Principal) *call {
	within := *c.Call
	within.Vhost, within.Principal = p.Vhost(), p
	return &call{c.Stats.Reader(&within)}
}

// action is a call whose parameters have been parsed. Its result is sent as JSON.
type action = func(*call) (answer any, err error)

// topicAction is an action on the topic that the path names.
type topicAction = func(*call, *topic.Topic) (answer any, err error)

// strict serves a call whose parameters are in the URL. The action runs only if read has consumed
// all parameters and found them valid. Errors get Polylog's own statuses.
func strict(read func(*httpcall.Parameters) action) action {
	return func(c *call) (any, error) {
		p := c.Parameters
		for name, value := range c.Path {
			p.Add(name, value)
		}
		act := read(p)
		for name := range c.Path {
			p.List(name)
		}
		if err := p.Finish(); err != nil {
			return nil, err
		}
		answer, err := act(c)
		// The gateway logs commands. A redrive that fails may have changed something too.
		if r := c.Request; r != nil && r.Method != http.MethodGet && r.Method != http.MethodHead {
			if err == nil {
				c.Log.Infof("%q called %s %q", c.By(), r.Method, r.URL.RequestURI())
			} else {
				c.Log.Infof("%q called %s %q, which failed: %q", c.By(), r.Method, r.URL.RequestURI(), err)
			}
		}
		return answer, api.WithOwnStatus(err)
	}
}

// plain returns the parameter reader for a call that has no parameters.
func plain[A any](act A) func(*httpcall.Parameters) A {
	return func(*httpcall.Parameters) A { return act }
}

// onTopic returns an action that rejects unknown parameters, and finds the path's topic.
func onTopic(read func(*httpcall.Parameters) topicAction) action {
	return strict(func(p *httpcall.Parameters) action {
		act := read(p)
		return func(c *call) (any, error) {
			t, err := c.Topics.Find(c.Vhost, c.Path["topic"])
			if err != nil {
				return nil, c.withOtherVhost(err)
			}
			return act(c, t)
		}
	})
}

// withOtherVhost adds a hint to a not-found error if the caller can see a topic of that name in
// another vhost.
func (c *call) withOtherVhost(missing error) error {
	for _, v := range c.Table.Vhosts() {
		t, err := c.Topics.Find(v.Name, c.Path["topic"])
		if err == nil && v.Name != c.Vhost && (c.SeesAll() || c.Table.Principal(c.Caller.Identity, v.Name, "").May(access.Describe, access.Topic(t))) {
			return fmt.Errorf("%w, but vhost '%s' has one; select it with -vhost", missing, v.Name)
		}
	}
	return missing
}

// onMessages works like onTopic, and also refuses a topic whose messages may not be read.
func onMessages(read func(*httpcall.Parameters) topicAction) action {
	return onTopic(func(p *httpcall.Parameters) topicAction {
		act := read(p)
		return func(c *call, t *topic.Topic) (any, error) {
			if err := c.checkReadable(t); err != nil {
				return nil, err
			}
			return act(c, t)
		}
	})
}

// checkReadable rejects the topics whose messages cannot be read even with the read permission.
func (c *call) checkReadable(t *topic.Topic) error {
	if t.Owner != "" {
		return httpcall.Refuse(http.StatusForbidden, "'%s' is an exclusive queue", t.Name)
	}
	if t.Internal && slices.ContainsFunc(c.Table.Vhosts(), func(v access.Vhost) bool { return !c.Principal.MayEnter(v.Name) }) {
		return httpcall.Refuse(http.StatusForbidden, "'%s' has records of vhosts that the user cannot access", t.Name)
	}
	return nil
}

func checkPartition(t *topic.Topic, partition int) error {
	if partition >= len(t.Shards) {
		return api.BadRequest("'%s' has only the partitions 0 to %d", t.Name, len(t.Shards)-1)
	}
	return nil
}

// checkChangeable refuses the topics that belong to the broker or to one connection.
func checkChangeable(t *topic.Topic) error {
	if t.Internal || t.Owner != "" {
		return httpcall.Refuse(http.StatusForbidden, "'%s' is an %s and cannot be changed", t.Name, kindOf(t))
	}
	return nil
}
