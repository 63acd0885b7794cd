package management

import (
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/gateway/queueapi"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ownRoutes serve what RabbitMQ has no words for (docs/api.md). openapi.yaml describes them. Most are
// calls of the packages topicapi and queueapi, which check the rights again, and further ones.
func ownRoutes(with binder) []api.Route {
	return append([]api.Route{
		{Method: get, Path: "polylog/openapi.json", Tag: anyUser, Serve: with((*call).openAPI), Local: true},

		{Method: get, Path: "polylog/topics", Tag: anyUser, Serve: with((*call).listTopics)},
		{Method: get, Path: "polylog/topics/{vhost}", Tag: anyUser, Serve: with((*call).listTopics)},
		{Method: get, Path: onTopic, Tag: anyUser, Needs: api.On("topic", access.Describe), Serve: with(describing(topicapi.ShowTopic))},
		{Method: put, Path: onTopic, Tag: anyUser, Needs: api.On("topic", access.Create), Serve: with((*call).createTopic)},
		{Method: http.MethodPatch, Path: onTopic, Tag: anyUser, Needs: api.On("topic", access.AlterConfigs), Serve: with(calling(topicapi.SetTopic))},
		{Method: del, Path: onTopic, Tag: anyUser, Needs: api.On("topic", access.Delete), Serve: with(calling(topicapi.DeleteTopic))},
		{Method: post, Path: onTopic + "/bindings", Tag: anyUser, Needs: api.On("topic", access.Bind), Serve: with(calling(topicapi.Bind))},
		{Method: del, Path: onTopic + "/bindings", Tag: anyUser, Needs: api.On("topic", access.Bind), Serve: with(calling(topicapi.Unbind))},
		{Method: get, Path: onTopic + "/settings", Tag: anyUser, Needs: api.On("topic", access.DescribeConfigs), Serve: with(describing(topicapi.ShowSettings))},
		{Method: get, Path: onTopic + "/offsets", Tag: anyUser, Needs: api.On("topic", access.Describe), Serve: with(describing(topicapi.ShowOffsets))},

		{Method: get, Path: onTopic + "/messages", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(calling(topicapi.Search))},
		{Method: get, Path: onTopic + "/messages/{partition}/{offset}", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(calling(topicapi.ShowMessage))},
		{Method: get, Path: onTopic + "/tail", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(calling(topicapi.Tail))},
		{Method: get, Path: onTopic + "/ready", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(callingQueue("peek"))},

		{Method: get, Path: "polylog/delayed/{vhost}", Tag: anyUser, Serve: with(calling(topicapi.ListDelayed))},
		{Method: get, Path: "polylog/dead-letters/{vhost}", Tag: anyUser, Serve: with(calling(topicapi.FindLetters))},
		{Method: get, Path: onTopic + "/dead-letters", Tag: anyUser, Needs: api.On("topic", access.Read), Serve: with(calling(topicapi.CountLetters))},
		{Method: del, Path: onTopic + "/dead-letters", Tag: anyUser, Needs: api.On("topic", access.Consume), Serve: with(callingQueue("drop-letters")), Long: true},
		{Method: post, Path: onTopic + "/redrive", Tag: anyUser, Needs: api.On("topic", access.Consume), Serve: with(callingQueue("redrive")), Long: true},
		{Method: post, Path: onTopic + "/replay", Tag: anyUser, Needs: api.On("topic", access.Take), Serve: with(callingQueue("replay"))},
		{Method: post, Path: onTopic + "/drop", Tag: anyUser, Needs: api.On("topic", access.Take), Serve: with(callingQueue("drop"))},
		{Method: post, Path: onTopic + "/pause", Tag: anyUser, Needs: api.On("topic", access.Alter), Serve: with(callingQueue("pause"))},
		{Method: post, Path: onTopic + "/resume", Tag: anyUser, Needs: api.On("topic", access.Alter), Serve: with(callingQueue("resume"))},
		{Method: post, Path: onTopic + "/move", Tag: anyUser, Needs: api.On("topic", access.Take|access.Alter), Serve: with(callingQueue("move")), Long: true, DryRun: true},

		{Method: get, Path: "polylog/groups", Tag: anyUser, Serve: with((*call).listGroups)},
		{Method: get, Path: "polylog/groups/{vhost}", Tag: anyUser, Serve: with((*call).listGroups)},
		{Method: get, Path: onGroup, Tag: anyUser, Needs: api.On("group", access.Describe), Serve: with((*call).getGroup)},
		{Method: del, Path: onGroup, Tag: anyUser, Needs: api.On("group", access.Delete), Serve: with((*call).deleteGroup)},
		{Method: post, Path: onGroup + "/reset/{topic}", Tag: anyUser, Needs: []api.Need{{Right: access.Read, On: "group"}, {Right: access.Read, On: "topic"}}, Serve: with(calling(topicapi.ResetGroup)), DryRun: true},

		{Method: get, Path: "polylog/sessions", Tag: anyUser, Serve: with((*call).listSessions)},
		{Method: get, Path: "polylog/sessions/{vhost}", Tag: anyUser, Serve: with((*call).listSessions)},
		{Method: get, Path: onSession, Tag: anyUser, Serve: with((*call).getSession)},
		{Method: del, Path: onSession, Tag: anyUser, Needs: api.On("client", access.Delete), Serve: with((*call).deleteSession)},
		{Method: get, Path: "polylog/retained/{vhost}", Tag: anyUser, Serve: with((*call).listRetained)},
		{Method: get, Path: onRetained, Tag: anyUser, Serve: with((*call).getRetained)},
		{Method: del, Path: onRetained, Tag: anyUser, Needs: api.On("mqtt_topic", access.Publish), Serve: with((*call).deleteRetained)},

		{Method: get, Path: "polylog/" + onExchange + "/route", Tag: anyUser, Needs: api.On("exchange", access.Describe), Serve: with((*call).tryRoute)},
	}, importRoutes(with)...)
}

const (
	onTopic    = "polylog/topics/{vhost}/{topic}"
	onGroup    = "polylog/groups/{vhost}/{group}"
	onSession  = "polylog/sessions/{vhost}/{client}"
	onRetained = "polylog/retained/{vhost}/{mqtt_topic}"
)

// calling serves a call within the caller's rights.
func calling(what topicapi.Call) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return c.logged(topicapi.Perform(c.Ctx, c.Caller, c.views(), what, c.withPath("topic")))
	}
}

// describing serves a call that needs only the right describe, for which the tag monitoring is enough.
func describing(what topicapi.Call) func(*call) (any, error) {
	return func(c *call) (any, error) {
		caller := c.Caller
		if c.SeesAll() {
			caller = httpcall.Caller{}
		}
		return topicapi.Perform(c.Ctx, caller, c.views(), what, c.withPath("topic"))
	}
}

func callingQueue(name string) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return c.logged(queueapi.Perform(c.Ctx, c.Caller, c.Queues, name, c.withPath("queue")))
	}
}

func (c *call) views() topicapi.Views {
	return topicapi.Views{
		Topics: c.Topics, Router: c.Router, Queues: c.Queues, Groups: c.Groups, Sessions: c.Sessions, Table: c.Table, Defaults: c.Defaults,
	}
}

// withPath returns the query and the path's wildcards. The call knows the topic by topicName.
func (c *call) withPath(topicName string) *httpcall.Parameters {
	p := c.Parameters
	for name, value := range c.Path {
		if name == "topic" {
			name = topicName
		}
		p.Add(name, value)
	}
	return p
}

// logged logs a call that may have changed something. A redrive that fails may have done so too.
func (c *call) logged(answer any, err error) (any, error) {
	if r := c.Request; r.Method != get && r.Method != http.MethodHead {
		if err == nil {
			c.Log.Infof("%q called %s %q", c.By(), r.Method, r.URL.RequestURI())
		} else {
			c.Log.Infof("%q called %s %q, which failed: %q", c.By(), r.Method, r.URL.RequestURI(), err)
		}
	}
	return answer, err
}
