package polylog

import (
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Topic is a topic in a list, and the response to a change.
type Topic struct {
	Name       string            `json:"name"`
	Kind       string            `json:"kind"`
	Partitions int               `json:"partitions"`
	AckPolicy  string            `json:"ack_policy"`
	Records    int64             `json:"records"`  // records in the log, whether settled or not
	Settings   map[string]string `json:"settings"` // only the settings that are set on the topic itself
	Warnings   []string          `json:"warnings,omitempty"`
	// Automatic means that nobody has chosen the ack policy, and that it follows the queue's readers.
	Automatic bool         `json:"ack_policy_automatic,omitempty"`
	Effects   []api.Effect `json:"effects,omitempty"` // of the change
}

type Topics struct {
	Topics []Topic `json:"topics"`
}

// Shown is a topic as each protocol sees it.
type Shown struct {
	Topic
	KafkaName  string     `json:"kafka_name"`
	Arguments  any        `json:"arguments"` // the arguments of queue.declare
	Bindings   []Binding  `json:"bindings"`
	Queue      *Queue     `json:"queue"` // nil if AMQP consumers cannot be counted
	Groups     []GroupLag `json:"groups"`
	Sessions   int        `json:"sessions"` // number of subscribed MQTT sessions
	Importing  bool       `json:"importing,omitempty"`
	HasSchema  bool       `json:"has_schema,omitempty"`
	Priorities []int      `json:"priorities,omitempty"` // each partition's priority, if the topic has priorities
	Remote     *Remote    `json:"remote,omitempty"`
	Slowest    *Slowest   `json:"slowest_reader,omitempty"`
	stats.Account
}

// Slowest is the reader for which an until-read topic keeps the most settled records.
type Slowest struct {
	Kind    string `json:"kind"`
	Name    string `json:"name,omitempty"` // empty if the caller may not see it
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
}

func (c *call) slowestOf(t *topic.Topic) (*Slowest, error) {
	all, err := queue.HoldingsOf(c.Queues).Of(c.Ctx, t)
	if len(all) == 0 {
		return nil, err
	}
	reader := all[0].Reader
	s := &Slowest{Kind: string(reader.Kind), Records: all[0].Records, Bytes: all[0].Bytes}
	maySee := c.Principal.May(access.Describe, access.Group(reader.Name))
	if reader.Kind == topic.MQTTSession {
		maySee = c.SeesAll() || c.Sessions.UserOf(t.Namespace, reader.Name) == c.By()
	}
	if maySee {
		s.Name = reader.Name
	}
	return s, nil
}

type Binding struct {
	Exchange  string   `json:"exchange"`
	Key       string   `json:"key"`
	Arguments any      `json:"arguments"`
	Warnings  []string `json:"warnings,omitempty"`
}

// Queue is a topic as AMQP consumers see it, on all nodes.
type Queue struct {
	Ready          int64  `json:"ready"`
	Unacknowledged int64  `json:"unacknowledged"`
	Delayed        int64  `json:"delayed"` // messages that wait for a retry
	Consumers      int64  `json:"consumers"`
	Paused         bool   `json:"paused"`
	MovedTo        string `json:"moved_to"` // the group that has taken the queue over, if any

	Cutover *Cutover `json:"cutover,omitempty"`
}

// Cutover names the group that reads event topics in place of a queue.
type Cutover struct {
	Group  string   `json:"group"`
	Topics []string `json:"topics"`
	Lag    *int64   `json:"lag,omitempty"` // the group's lag in these topics; nil if the caller may not see all of them
}

// cutoverOf returns nil for a queue that is not cut over.
func (c *call) cutoverOf(t *topic.Topic) *Cutover {
	name, topics := c.Queues.CutoverOf(t)
	if name == "" {
		return nil
	}
	shown := &Cutover{Group: name, Topics: topics}
	isHidden := func(name string) bool {
		return !c.Principal.May(access.Describe, access.FindQueue(c.Topics, t.Namespace, name))
	}
	if c.Principal.May(access.Describe, access.Group(name)) && !slices.ContainsFunc(topics, isHidden) {
		if lag, err := c.Queues.CutoverLag(t); err == nil { // the group's own requests report the error
			shown.Lag = &lag
		}
	}
	return shown
}

func kindOf(t *topic.Topic) string {
	switch {
	case t.Internal:
		return "internal topic"
	case t.Owner != "":
		return "exclusive queue"
	case t.IsQueue():
		return "queue"
	case t.Arguments != nil:
		return "stream"
	case t.IsDeletedQueue():
		return "deleted queue"
	case t.Implicit != topic.Explicit:
		return "implicit topic"
	}
	return "topic"
}

// summarize describes a topic for a list. A topic that has just been deleted has no records.
func (c *call) summarize(t *topic.Topic) Topic {
	s := Topic{t.Name, kindOf(t), len(t.Shards), t.AckPolicy.String(), c.Records(t), map[string]string{}, nil, c.Topics.IsAutomatic(t), nil}
	if c.Principal.May(access.DescribeConfigs, access.Topic(t)) {
		maps.Copy(s.Settings, t.Config)
	}
	return s
}

func (c *call) listSummaries() (any, error) {
	all, err := c.topics(false)
	list := Topics{[]Topic{}}
	for _, t := range all {
		list.Topics = append(list.Topics, c.summarize(t))
	}
	return list, err
}

// topics returns the topics that the caller may see, without the broker's own.
func (c *call) topics(withHidden bool) ([]*topic.Topic, error) {
	all, err := c.Topics.List(c.Vhost)
	return slices.DeleteFunc(all, func(t *topic.Topic) bool {
		return t.Hidden && !t.Undelivered && !withHidden || t.Internal || !c.Principal.May(access.Describe, access.Topic(t))
	}), err
}

func (c *call) showTopic(t *topic.Topic) (any, error) {
	s := Shown{Topic: c.summarizeWarning(t), KafkaName: topic.KafkaName(t.Name), Bindings: []Binding{}, Groups: []GroupLag{}}
	arguments, err := queue.ArgumentsOf(t)
	if err != nil {
		return nil, err
	}
	warnings, _ := queue.PriorityWarnings([]*topic.Topic{t}, c.Groups.Readers) // groupsOf reports the error
	if warning, applies := warnings[t]; applies {
		s.Warnings = append(s.Warnings, warning)
	}
	s.HasSchema = t.SchemaRule() != nil
	s.Arguments, s.Sessions = arguments.Describe(), c.Sessions.Subscribers(t)
	s.Importing, s.Account = t.Importing, c.AccountOf(t)
	if s.Remote, err = c.remoteOf(t); err != nil {
		return nil, err
	}
	if s.Slowest, err = c.slowestOf(t); err != nil {
		return nil, err
	}
	if t.Priorities != nil {
		for _, priority := range t.Priorities.Of {
			s.Priorities = append(s.Priorities, int(priority))
		}
	}
	for _, b := range c.Router.BindingsTo(t) {
		if c.Principal.May(access.Describe, access.Exchange(b.Source)) {
			s.Bindings = append(s.Bindings, Binding{b.Source, b.Key, b.Arguments.Describe(), nil})
		}
	}
	if !t.Internal && !t.IsDeletedQueue() {
		if s.Queue, err = c.queueOf(t); err != nil {
			return nil, err
		}
	}
	groups, err := c.groupsOf(t)
	for _, g := range groups {
		p := c.progress(&g, t)
		s.Groups = append(s.Groups, GroupLag{g.Name, len(g.Members), p.Lag, p.Missed, p.Competes})
	}
	return s, err
}

func (c *call) showHistory(t *topic.Topic) (any, error) { return c.HistoryOf(t), nil }

// Setting is a setting that `topic set` can change.
type Setting struct {
	Name      string `json:"name"`
	Value     string `json:"value"`
	Default   string `json:"default"`
	IsSet     bool   `json:"is_set"`
	HasEffect bool   `json:"has_effect"`
	About     string `json:"about"`
}

func (c *call) showSettings(t *topic.Topic) (any, error) {
	var all []Setting
	for _, s := range t.Settings(c.Defaults) {
		value, isSet := t.Config[s.Name]
		if !isSet {
			value = s.Default
		}
		if inherited, ok := t.Inherited(s.Name); ok && t.IsExplicit(s.Name) { // a reset restores the inherited value
			s.Default = inherited
		}
		all = append(all, Setting{s.Name, value, s.Default, isSet, !s.Ignored, s.About})
	}
	return map[string][]Setting{"settings": all}, nil
}

func (c *call) queueOf(t *topic.Topic) (*Queue, error) {
	q, err := c.Queues.Find(t.Namespace, t.Name, t.Owner)
	if err != nil {
		return nil, err
	}
	unsettled, err := q.Unsettled(c.Ctx)
	if err != nil {
		return nil, err
	}
	s := &Queue{
		Unacknowledged: unsettled.Unacknowledged(), Delayed: unsettled.Delayed, Consumers: q.Consumers(),
		Paused: c.Queues.IsPaused(t), MovedTo: t.MovedTo, Cutover: c.cutoverOf(t),
	}
	if c.IsStale {
		d, err := c.Describe(t)
		s.Ready = d.Ready
		return s, err
	}
	s.Ready, err = q.Ready()
	return s, err
}
