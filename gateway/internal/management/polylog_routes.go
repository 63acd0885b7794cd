package management

import (
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/gateway/queueapi"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ownRoutes serve what RabbitMQ has no words for (docs/api.md). openapi.yaml describes them. Most are
// calls of the packages topicapi and queueapi, which check the rights again, and further ones.
var ownRoutes = append([]route{
	{method: get, path: "polylog/openapi.json", tag: anyUser, serve: (*call).openAPI, local: true},

	{method: get, path: "polylog/topics", tag: anyUser, serve: (*call).listTopics},
	{method: get, path: "polylog/topics/{vhost}", tag: anyUser, serve: (*call).listTopics},
	{method: get, path: onTopic, tag: anyUser, needs: topicRight(access.Describe), serve: describing(topicapi.ShowTopic)},
	{method: put, path: onTopic, tag: anyUser, needs: topicRight(access.Create), serve: (*call).createTopic},
	{method: http.MethodPatch, path: onTopic, tag: anyUser, needs: topicRight(access.AlterConfigs), serve: calling(topicapi.SetTopic)},
	{method: del, path: onTopic, tag: anyUser, needs: topicRight(access.Delete), serve: calling(topicapi.DeleteTopic)},
	{method: post, path: onTopic + "/bindings", tag: anyUser, needs: topicRight(access.Bind), serve: calling(topicapi.Bind)},
	{method: del, path: onTopic + "/bindings", tag: anyUser, needs: topicRight(access.Bind), serve: calling(topicapi.Unbind)},
	{method: get, path: onTopic + "/settings", tag: anyUser, needs: topicRight(access.DescribeConfigs), serve: describing(topicapi.ShowSettings)},
	{method: get, path: onTopic + "/offsets", tag: anyUser, needs: topicRight(access.Describe), serve: describing(topicapi.ShowOffsets)},

	{method: get, path: onTopic + "/messages", tag: anyUser, needs: topicRight(access.Read), serve: calling(topicapi.Search)},
	{method: get, path: onTopic + "/messages/{partition}/{offset}", tag: anyUser, needs: topicRight(access.Read), serve: calling(topicapi.ShowMessage)},
	{method: get, path: onTopic + "/tail", tag: anyUser, needs: topicRight(access.Read), serve: calling(topicapi.Tail)},
	{method: get, path: onTopic + "/ready", tag: anyUser, needs: topicRight(access.Read), serve: callingQueue("peek")},

	{method: get, path: "polylog/delayed/{vhost}", tag: anyUser, serve: calling(topicapi.ListDelayed)},
	{method: get, path: "polylog/dead-letters/{vhost}", tag: anyUser, serve: calling(topicapi.FindLetters)},
	{method: get, path: onTopic + "/dead-letters", tag: anyUser, needs: topicRight(access.Read), serve: calling(topicapi.CountLetters)},
	{method: del, path: onTopic + "/dead-letters", tag: anyUser, needs: topicRight(access.Consume), serve: callingQueue("drop-letters"), long: true},
	{method: post, path: onTopic + "/redrive", tag: anyUser, needs: topicRight(access.Consume), serve: callingQueue("redrive"), long: true},
	{method: post, path: onTopic + "/replay", tag: anyUser, needs: topicRight(access.Take), serve: callingQueue("replay")},
	{method: post, path: onTopic + "/drop", tag: anyUser, needs: topicRight(access.Take), serve: callingQueue("drop")},
	{method: post, path: onTopic + "/pause", tag: anyUser, needs: topicRight(access.Alter), serve: callingQueue("pause")},
	{method: post, path: onTopic + "/resume", tag: anyUser, needs: topicRight(access.Alter), serve: callingQueue("resume")},
	{method: post, path: onTopic + "/move", tag: anyUser, needs: topicRight(access.Take | access.Alter), serve: callingQueue("move"), long: true, dryRun: true},

	{method: get, path: "polylog/groups", tag: anyUser, serve: (*call).listGroups},
	{method: get, path: "polylog/groups/{vhost}", tag: anyUser, serve: (*call).listGroups},
	{method: get, path: onGroup, tag: anyUser, needs: []need{{access.Describe, "group"}}, serve: (*call).getGroup},
	{method: del, path: onGroup, tag: anyUser, needs: []need{{access.Delete, "group"}}, serve: (*call).deleteGroup},
	{method: post, path: onGroup + "/reset/{topic}", tag: anyUser, needs: []need{{access.Read, "group"}, {access.Read, "topic"}}, serve: calling(topicapi.ResetGroup), dryRun: true},

	{method: get, path: "polylog/sessions", tag: anyUser, serve: (*call).listSessions},
	{method: get, path: "polylog/sessions/{vhost}", tag: anyUser, serve: (*call).listSessions},
	{method: get, path: onSession, tag: anyUser, serve: (*call).getSession},
	{method: del, path: onSession, tag: anyUser, needs: []need{{access.Delete, "client"}}, serve: (*call).deleteSession},
	{method: get, path: "polylog/retained/{vhost}", tag: anyUser, serve: (*call).listRetained},
	{method: get, path: onRetained, tag: anyUser, serve: (*call).getRetained},
	{method: del, path: onRetained, tag: anyUser, needs: []need{{access.Publish, "mqtt_topic"}}, serve: (*call).deleteRetained},

	{method: get, path: "polylog/" + onExchange + "/route", tag: anyUser, needs: exchangeRight(access.Describe), serve: (*call).tryRoute},
}, importRoutes...)

const (
	onTopic    = "polylog/topics/{vhost}/{topic}"
	onGroup    = "polylog/groups/{vhost}/{group}"
	onSession  = "polylog/sessions/{vhost}/{client}"
	onRetained = "polylog/retained/{vhost}/{mqtt_topic}"
)

func topicRight(r access.Right) []need { return []need{{r, "topic"}} }

// calling serves a call within the caller's rights.
func calling(what topicapi.Call) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return c.logged(topicapi.Perform(c.ctx, c.caller, c.views(), what, c.withPath("topic")))
	}
}

// describing serves a call that needs only the right describe, for which the tag monitoring is enough.
func describing(what topicapi.Call) func(*call) (any, error) {
	return func(c *call) (any, error) {
		caller := c.caller
		if c.seesAll() {
			caller = httpcall.Caller{}
		}
		return topicapi.Perform(c.ctx, caller, c.views(), what, c.withPath("topic"))
	}
}

func callingQueue(name string) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return c.logged(queueapi.Perform(c.ctx, c.caller, c.Queues, name, c.withPath("queue")))
	}
}

func (c *call) views() topicapi.Views {
	return topicapi.Views{
		Topics: c.Topics, Router: c.Router, Queues: c.Queues, Groups: c.Groups, Sessions: c.Sessions, Table: c.table, Defaults: c.Defaults,
	}
}

// withPath returns the query and the path's wildcards. The call knows the topic by topicName.
func (c *call) withPath(topicName string) *httpcall.Parameters {
	p := c.parameters
	for name, value := range c.path {
		if name == "topic" {
			name = topicName
		}
		p.Add(name, value)
	}
	return p
}

// logged logs a call that may have changed something. A redrive that fails may have done so too.
func (c *call) logged(answer any, err error) (any, error) {
	if r := c.request; r.Method != get && r.Method != http.MethodHead {
		if err == nil {
			c.log.Infof("%q called %s %q", c.by(), r.Method, r.URL.RequestURI())
		} else {
			c.log.Infof("%q called %s %q, which failed: %q", c.by(), r.Method, r.URL.RequestURI(), err)
		}
	}
	return answer, err
}
