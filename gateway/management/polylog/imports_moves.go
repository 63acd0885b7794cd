package polylog

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These routes serve an import that runs side by side with the old broker
// (docs/internals/side-by-side.md).

// listMoves returns the last reports of the vhosts that the caller sees.
func (c *call) listMoves() (any, error) {
	reports, sees := []importapi.Report{}, map[string]bool{}
	for _, p := range c.Visible() {
		sees[p.Vhost()] = true
	}
	for _, stamp := range importstate.Stamps(c.Store, c.Now()) {
		if sees[stamp.Vhost] {
			r, err := stamp.Report(c.Query.Get("brief") == "true")
			if err != nil {
				return nil, err
			}
			reports = append(reports, r)
		}
	}
	return reports, nil
}

func (c *call) saveReport() (any, error) {
	var r importapi.Report
	if err := c.decodeBody(&r); err != nil {
		return nil, err
	}
	if r.Ended && r.Kind == importapi.KindRabbitMQ {
		if err := c.preventReplays(); err != nil {
			return nil, err
		}
	}
	return api.NoContent, importstate.SaveReport(c.Ctx, c.Store, c.Vhost, r, c.Now())
}

func (c *call) forgetMoves() (any, error) {
	lock, err := c.Topics.Find(c.Vhost, importapi.LockQueue)
	isLocked := err == nil && lock.Owner != ""
	if !isLocked {
		if err := c.preventReplays(); err != nil {
			return nil, err
		}
	}
	err = importstate.ForgetStopped(c.Ctx, c.Store, c.Vhost, isLocked, c.Now())
	if errtype.Is[importstate.WorkingError](err) {
		return nil, api.BadRequest("%v", err)
	}
	return c.Done(err, "forgot the stopped imports of the vhost", c.Vhost)
}

// checkNotMigrating refuses to cut further queues or topics over during a side-by-side migration.
func (c *call) checkNotMigrating(first *queue.Queue, cut queue.Cutover) error {
	for _, q := range append([]*queue.Queue{first}, cut.With...) {
		t := q.Topic().Latest()
		_, topics := c.Queues.CutoverOf(t)
		isNew := func(name string) bool { return !slices.Contains(topics, name) }
		if importstate.IsJoined(c.Store, t.Namespace) && slices.ContainsFunc(cut.Topics, isNew) {
			return api.BadRequest("cannot cut queue '%s' over to topics during the migration of vhost '%s': a message that is published at RabbitMQ "+
				"would reach both the queue and the topics; run `polylog import rabbitmq -finish` first", t.Name, t.Namespace)
		}
	}
	return nil
}

// migrationWarnings describes how a topic's new binding interferes with a migration.
func (c *call) migrationWarnings(t *topic.Topic) (all []string) {
	if t.Importing {
		all = c.closedTopicWarnings(t)
	}
	if !importstate.IsJoined(c.Store, t.Namespace) {
		return all
	}
	if name := links.RemoteShovelInto(c.Broker, t); name != "" {
		all = append(all, fmt.Sprintf("if the link '%s' reads from the migration's source, it stops now, and the topic misses a few seconds of messages; "+
			"delete the link, and bind a new topic if consumers need one without a gap", name))
	}
	return all
}

// closedTopicWarnings describes the effect of a topic's import on the publishers of its exchanges.
func (c *call) closedTopicWarnings(t *topic.Topic) []string {
	bindings := c.Router.BindingsTo(t)
	if len(bindings) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("topic '%s' is bound to '%s', so until its import is finished, Polylog REFUSES each publish that is routed to it, "+
		"also for the other queues; unbind it if such publishers use Polylog", t.Name, bindings[0].Source)}
}

func (c *call) showKafkaAccess() (any, error) {
	vhost, isOpen := c.Query.Get("vhost"), c.IsKafkaOpen != nil && c.IsKafkaOpen()
	a := importapi.KafkaAccess{ClosesWithUsers: c.ClosesWithLogins != nil && c.ClosesWithLogins(), NeedsLogin: !isOpen}
	a.LacksListener = vhost != "" && !slices.Contains(c.KafkaVhosts, vhost)
	a.LacksUsers = a.LacksListener && !slices.ContainsFunc(c.Table.Users(), func(u access.User) bool {
		id := access.Identity{Name: u.Name, Serial: u.Serial}
		return !c.Table.HasTag(id, admin) && c.Table.MayEnter(id, vhost)
	})
	return a, nil
}

func (c *call) showAgreed() (any, error) {
	return importstate.Agreed(c.Store, c.Vhost), nil
}

func (c *call) changeAgreed() (any, error) {
	var change importapi.Agreed
	if err := c.decodeBody(&change); err != nil {
		return nil, err
	}
	return api.NoContent, importstate.Agree(c.Ctx, c.Store, c.Vhost, change)
}

// showTopology is called twice a second, so unlike RabbitMQ's lists it loads no queue and queries
// no other node. It rejects a caller who can see only part of the topology, because the import
// would treat the hidden objects as deleted.
func (c *call) showTopology() (any, error) {
	if !c.Principal.IsUnrestricted() {
		return nil, httpcall.Refuse(http.StatusForbidden, "the user needs all permissions in the vhost, and no ACL may deny it anything")
	}
	all := importapi.Topology{Exchanges: []importapi.Exchange{}, Bindings: []importapi.Binding{}}
	if c.Query.Has("bindings_since") { // an import sends this request before each batch of messages
		if all.Stamp = fmt.Sprintf("v%x", c.Router.Stamp()); all.Stamp == c.Query.Get("bindings_since") {
			return all, nil
		}
	}
	for _, b := range c.Router.Bindings(c.Vhost) {
		kind := "queue"
		if b.ToExchange {
			kind = "exchange"
		}
		listed := importapi.Binding{
			Source: b.Source, Destination: b.Destination, DestinationType: kind, Key: b.Key, PropertiesKey: definitions.PropertiesKey(b),
		}
		listed.SetArguments(b.Arguments)
		all.Bindings = append(all.Bindings, listed)
	}
	if all.Stamp != "" {
		return all, nil
	}
	for _, x := range c.ExchangesOf(c.Principal) {
		all.Exchanges = append(all.Exchanges, importapi.Exchange{
			Name: x.Name, Type: string(x.Type), Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal,
			Arguments: argumentsAsJSON(x.Arguments),
		})
	}
	for _, p := range append(c.Policies().List(c.Vhost, false), c.Policies().List(c.Vhost, true)...) {
		if _, expires := p.Definition.Get("expires"); expires {
			all.PolicyExpires = true
		}
	}
	all.HasTables, all.BoundTopics = true, c.boundTopics(all.Bindings)
	all.ShovelQueues = links.ShovelQueues(c.Broker, c.Vhost)
	c.bindSubscribers(&all)
	var err error
	all.Queues, err = c.queuesForImport()
	return all, err
}

// bindSubscribers presents the MQTT subscriptions as the bindings of a topic, so that the importer
// relays the messages that are published to amq.topic at the source.
func (c *call) bindSubscribers(all *importapi.Topology) {
	keys := c.Sessions.RelayKeys(c.Vhost)
	for _, key := range keys {
		all.Bindings = append(all.Bindings, importapi.Binding{
			Source: message.TopicExchange, Destination: message.BridgeTopic, DestinationType: "queue", Key: key,
		})
	}
	if len(keys) > 0 {
		all.BoundTopics = append(all.BoundTopics, importapi.BoundTopic{Name: message.BridgeTopic})
	}
}

// boundTopics lists the topics that have bindings. It omits declared streams, because a client may
// still declare one at the source, and only an empty stream can import it.
func (c *call) boundTopics(bindings []importapi.Binding) []importapi.BoundTopic {
	all, seen := []importapi.BoundTopic{}, map[string]bool{}
	for _, b := range bindings {
		if b.DestinationType != "queue" || seen[b.Destination] || feed.IsName(b.Destination) {
			continue
		}
		seen[b.Destination] = true
		t, err := c.Topics.Find(c.Vhost, b.Destination)
		if err == nil && !t.IsDeclared() && !t.IsReadOnly() && !t.Undelivered { // the topic may just have been deleted
			all = append(all, importapi.BoundTopic{Name: t.Name, IsImporting: t.Importing})
		}
	}
	return all
}

func argumentsAsJSON(t message.Table) json.RawMessage {
	if t.IsEmpty() {
		return nil
	}
	text, _ := json.Marshal(t.Describe()) // the fields are already valid JSON
	return text
}

func spillsRefused(t *topic.Topic, arguments message.Table) bool {
	argument, _ := arguments.Get("x-overflow")
	ranked := queue.AppliedTo(t).Rank("overflow", policy.Classic, argument)
	if len(ranked) == 0 {
		return false
	}
	mode, _ := ranked[0].Value.Bytes()
	return string(mode) == "reject-publish-dlx"
}

func (c *call) queuesForImport() ([]importapi.Queue, error) {
	topics, err := c.QueuesOf(c.Principal)
	if err != nil {
		return nil, err
	}
	queueStats, err := c.QueueCensus()
	if err != nil {
		return nil, err
	}
	groups, err := c.Groups.Summaries(c.Vhost)
	if err != nil {
		return nil, err
	}
	members := takingMembers(topics, groups)
	isRead, err := c.queuesWithReaders(topics, groups)
	if err != nil {
		return nil, err
	}
	all := make([]importapi.Queue, 0, len(topics))
	for _, t := range topics {
		if t.Undelivered || !t.IsQueue() && t.Implicit != topic.Explicit {
			continue
		}
		d, err := c.Queues.DescribeBy(queueStats, t)
		if err != nil {
			return nil, err
		}
		ttl, _ := d.Arguments.Get("x-message-ttl")
		deadLetters, _ := d.Arguments.Get("x-dead-letter-exchange")
		expires, stamp := c.Queues.UseStamp(t)
		_, eventTopics := c.Queues.CutoverOf(t)
		all = append(all, importapi.Queue{
			Name: t.Name, Type: d.Type, Durable: t.Durable, AutoDelete: t.AutoDelete, Exclusive: t.Owner != "",
			Arguments: argumentsAsJSON(d.Arguments), Consumers: d.Consumers + members[t.ID], Ready: d.Ready,
			HasTTL: len(queue.AppliedTo(t).Rank("message-ttl", policy.Classic, ttl)) > 0, DropsReturned: d.DeliveryLimit == 0,
			DeadLetters:   len(queue.AppliedTo(t).Rank("dead-letter-exchange", policy.Classic, deadLetters)) > 0,
			ExpiresMillis: expires.Milliseconds(), UseStamp: stamp, SpillsRefused: d.Type == "classic" && spillsRefused(t, d.Arguments),
			Captures: t.Captures(), Retains: t.IsQueue() && t.AckPolicy != topic.Delete, IsRead: isRead[t.ID], IsCutOver: len(eventTopics) > 0,
		})
	}
	return all, nil
}

// takingMembers counts the members of the groups that consume a queue's messages: the group that
// the queue was moved to, and share groups. Other groups only read copies.
func takingMembers(topics []*topic.Topic, groups []group.Summary) map[topic.ID]int64 {
	members, sizes := map[topic.ID]int64{}, map[string]int64{}
	for _, g := range groups {
		sizes[g.Name] = int64(len(g.Members))
		for _, b := range g.Offsets {
			if g.Type == group.Share {
				members[b.Topic] = max(members[b.Topic], sizes[g.Name])
			}
		}
	}
	for _, t := range topics {
		if t.MovedTo != "" {
			members[t.ID] += sizes[t.MovedTo]
		}
	}
	return members
}

// queuesWithReaders finds the queues that keep records for Kafka or MQTT clients other than their
// workers. Of the consumers without a group, it knows only this node's.
func (c *call) queuesWithReaders(topics []*topic.Topic, groups []group.Summary) (map[topic.ID]bool, error) {
	keeping := slices.DeleteFunc(slices.Clone(topics), func(t *topic.Topic) bool { return !t.IsQueue() || t.AckPolicy == topic.Delete })
	isRead, shares := map[topic.ID]bool{}, map[topic.ID][]string{}
	for _, g := range groups {
		for _, b := range g.Offsets {
			if g.Type == group.Share {
				shares[b.Topic] = append(shares[b.Topic], g.Name)
			}
		}
	}
	for _, t := range keeping {
		isSubscribed, err := c.Sessions.ReadsQueue(t)
		if err != nil {
			return nil, err
		}
		isRead[t.ID] = isSubscribed || len(c.Groups.Groupless(t)) > 0 ||
			slices.ContainsFunc(shares[t.ID], func(name string) bool { return !queue.Competes(t, name) })
	}
	return isRead, c.Groups.Readers(keeping, func(t *topic.Topic, _ int, _ int64, by topic.Reader) {
		isRead[t.ID] = isRead[t.ID] || by.Name != t.MovedTo && !t.HasRetired(by)
	})
}
