// Package topicapi has the HTTP calls that show and change topics and groups, and look at messages
// without taking them (docs/api.md). Any node answers them.
//
// Package management serves them below /api/polylog/. Serve answers those of `polylog topic` and
// `polylog group` for http.secret too. Both check the secret or the login first.
package topicapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"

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
	Defaults topic.Defaults
}

// call is one request.
type call struct {
	Views
	ctx   context.Context
	store *logstore.Store
	vhost string
	by    *access.Principal

	seesAll bool // the caller may see the sessions of other users
}

// action is a call whose parameters have been read. Its answer is sent as JSON.
type action func(*call) (answer any, err error)

// topicAction is an action on the topic that the parameter topic names.
type topicAction func(*call, *topic.Topic) (answer any, err error)

// Call reads the parameters of a call, and returns what the call does.
type Call func(*httpcall.Parameters) action

// The calls on a topic, with the right that each needs on it.
var (
	ShowTopic    = onTopic(access.Describe, func(*httpcall.Parameters) topicAction { return (*call).showTopic })
	ShowSettings = onTopic(access.DescribeConfigs, func(*httpcall.Parameters) topicAction { return (*call).showSettings })
	ShowOffsets  = onTopic(access.Describe, showOffsets)
	SetTopic     = onTopic(access.AlterConfigs, set)
	Bind         = onTopic(access.Bind, bind)
	Unbind       = onTopic(access.Bind, unbind)
	DeleteTopic  = onTopic(access.Delete, func(*httpcall.Parameters) topicAction { return (*call).deleteTopic })
	Tail         = onMessages(tail)
	Search       = onMessages(search)
	ShowMessage  = onMessages(showMessage)
	CountLetters = onMessages(countLetters)
	ResetGroup   = onTopic(access.Read, reset)
)

// The calls that check their rights themselves.
var (
	CreateTopic Call = create
	ShowGroup   Call = showGroup
	FindLetters Call = findLetters
	ListDelayed Call = listDelayed
)

// commands are the calls that also have a path for http.secret.
var commands = map[string]Call{
	"/topic/list":   func(*httpcall.Parameters) action { return (*call).listTopics },
	"/topic/show":   ShowTopic,
	"/topic/create": CreateTopic,
	"/topic/set":    SetTopic,
	"/topic/bind":   Bind,
	"/topic/unbind": Unbind,
	"/topic/delete": DeleteTopic,
	"/topic/tail":   Tail,
	"/group/list":   func(*httpcall.Parameters) action { return (*call).listGroups },
	"/group/show":   ShowGroup,
	"/group/reset":  ResetGroup,
}

// onMessages is onTopic for a call that reads messages.
func onMessages(read func(*httpcall.Parameters) topicAction) Call {
	return onTopic(access.Read, func(p *httpcall.Parameters) topicAction {
		act := read(p)
		return func(c *call, t *topic.Topic) (any, error) {
			if t.Owner != "" {
				return nil, httpcall.Refuse(http.StatusForbidden, "'%s' is an exclusive queue", t.Name)
			}
			if t.Internal && slices.ContainsFunc(c.Table.Vhosts(), func(v access.Vhost) bool { return !c.by.MayEnter(v.Name) }) {
				return nil, httpcall.Refuse(http.StatusForbidden, "'%s' has records of vhosts that the user may not enter", t.Name)
			}
			return act(c, t)
		}
	})
}

// onTopic checks a right on the topic before it says whether the topic exists.
func onTopic(needs access.Right, read func(*httpcall.Parameters) topicAction) Call {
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
	var answer any
	// A script may have made its last call through another node.
	err := views.Topics.Store().CatchUp(r.Context())
	if commands[r.URL.Path] == nil {
		err = httpcall.Refuse(http.StatusNotFound, "there is no such call")
	}
	if err == nil {
		p := httpcall.ParametersOf(r, nil, false)
		p.CheckCommand(r.URL.Path == "/group/reset")
		answer, err = Perform(r.Context(), caller, views, commands[r.URL.Path], p)
	}
	httpcall.Answer(w, answer, err, statusOf)
}

// Perform makes a call. Its error has been through httpcall.WithStatus.
func Perform(ctx context.Context, caller httpcall.Caller, views Views, read Call, p *httpcall.Parameters) (answer any, err error) {
	c, act := &call{Views: views, ctx: ctx, store: views.Topics.Store(), vhost: p.Vhost()}, read(p)
	if err := p.Finish(); err != nil {
		return nil, err
	}
	if _, exists := c.Table.Vhost(c.vhost); !exists {
		return nil, httpcall.Refuse(http.StatusNotFound, "there is no vhost '%s'", c.vhost)
	}
	if c.by, err = caller.Enter(c.vhost); err == nil {
		c.seesAll = caller.Table == nil || c.by.HasTag(access.TagMonitoring)
		answer, err = act(c)
	}
	return answer, httpcall.WithStatus(err, statusOf)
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
		new(*group.NonEmptyGroupError), new(*group.TypeError), new(*queue.MoveError)):
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

func checkPartition(t *topic.Topic, partition int) error {
	if partition >= len(t.Shards) {
		return httpcall.Refuse(http.StatusBadRequest, "'%s' has the partitions 0 to %d", t.Name, len(t.Shards)-1)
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

// Patterns returns "METHOD /path" for each route of Serve.
func Patterns() (all []string) {
	for path := range commands {
		all = append(all, "POST "+path)
	}
	return all
}
