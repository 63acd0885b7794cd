// Package topicapi serves the HTTP calls of `polylog topic` and `polylog group` (docs/commands.md).
// Any node answers them. The gateway checks the secret or the login before it passes a request on.
package topicapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Views are what the calls work on.
type Views struct {
	Topics   *topic.Catalog
	Router   *exchange.Router
	Queues   *queue.View
	Groups   *group.Coordinator
	Sessions *session.View
	Table    *access.Table
}

// call is one request.
type call struct {
	Views
	ctx   context.Context
	store *logstore.Store
	vhost string
	by    *access.Principal
}

// action is a call whose parameters have been read. Its answer is sent as JSON.
type action func(*call) (answer any, err error)

// topicAction is an action on the topic that the parameter topic names.
type topicAction func(*call, *topic.Topic) (answer any, err error)

var routes = map[string]func(*httpcall.Parameters) action{
	"/topic/list":   func(*httpcall.Parameters) action { return (*call).listTopics },
	"/topic/show":   onTopic(access.Describe, func(*httpcall.Parameters) topicAction { return (*call).showTopic }),
	"/topic/create": create,
	"/topic/set":    onTopic(access.Alter, set),
	"/topic/bind":   onTopic(access.Bind, bind),
	"/topic/unbind": onTopic(access.Bind, unbind),
	"/topic/delete": onTopic(access.Delete, func(*httpcall.Parameters) topicAction { return (*call).deleteTopic }),
	"/topic/tail":   onTopic(access.Read, tail),
	"/group/list":   func(*httpcall.Parameters) action { return (*call).listGroups },
	"/group/show":   showGroup,
	"/group/reset":  onTopic(access.Read, reset),
}

// onTopic checks a right on the topic before it says whether the topic exists.
func onTopic(needs access.Right, read func(*httpcall.Parameters) topicAction) func(*httpcall.Parameters) action {
	return func(p *httpcall.Parameters) action {
		name, act := p.Required("topic"), read(p)
		return func(c *call) (any, error) {
			t, err := c.Topics.Find(c.vhost, name)
			resource := access.TopicNamed(name)
			if err == nil {
				resource = access.Topic(t)
			}
			if err := cmp.Or(c.by.Allow(needs, resource), err); err != nil {
				return nil, err
			}
			return act(c, t)
		}
	}
}

// Serve answers POST /topic/CALL and POST /group/CALL.
func Serve(caller httpcall.Caller, views Views, w http.ResponseWriter, r *http.Request) {
	answer, err := perform(caller, views, r)
	httpcall.Answer(w, answer, err, statusOf)
}

func perform(caller httpcall.Caller, views Views, r *http.Request) (_ any, err error) {
	read := routes[r.URL.Path]
	if read == nil {
		return nil, httpcall.Refuse(http.StatusNotFound, "there is no such call")
	}
	p := httpcall.ParametersOf(r)
	c, act := &call{Views: views, ctx: r.Context(), store: views.Topics.Store(), vhost: p.Vhost()}, read(p)
	if err := p.Finish(); err != nil {
		return nil, err
	}
	// A script may have made its last call through another node.
	if err := c.store.CatchUp(c.ctx); err != nil {
		return nil, err
	}
	if _, exists := c.Table.Vhost(c.vhost); !exists {
		return nil, httpcall.Refuse(http.StatusNotFound, "there is no vhost '%s'", c.vhost)
	}
	if c.by, err = caller.Enter(c.vhost); err != nil {
		return nil, err
	}
	return act(c)
}

func statusOf(err error) int {
	as := func(targets ...any) bool { return httpcall.IsAny(err, targets...) }
	switch {
	case as(new(*topic.UnknownError), new(*exchange.UnknownError), new(*group.NotFoundError),
		new(*queue.GoneError), new(*logstore.UnknownShardError)):
		return http.StatusNotFound
	case as(new(*topic.NameError), new(*topic.ConfigError), new(*topic.PartitionsError),
		new(*exchange.ArgumentError), new(*group.InvalidGroupError)):
		return http.StatusBadRequest
	case as(new(*topic.ExistsError), new(*topic.GrowthError), new(*topic.FixedPartitionsError),
		new(*group.NonEmptyGroupError)):
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

// checkChangeable refuses the topics that belong to the broker or to one connection.
func checkChangeable(t *topic.Topic) error {
	if t.Internal || t.Owner != "" {
		return httpcall.Refuse(http.StatusForbidden, "'%s' is an %s and cannot be changed", t.Name, kindOf(t))
	}
	return nil
}
