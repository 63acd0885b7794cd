package polylog

import (
	"cmp"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/plan"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// showPlan plans the switch to Kafka for what the caller may see.
func showPlan(p *httpcall.Parameters) action {
	asLines := p.Choice("commands", "arguments", "lines") == "lines"
	only := p.Text("queue")
	return func(c *call) (any, error) {
		vhosts, err := c.plannedVhosts()
		all := plan.ForQueue(vhosts, only)
		if asLines {
			all.JoinCommands()
		}
		return all, err
	}
}

func (c *call) plannedVhosts() (all []*plan.Topology, _ error) {
	if err := c.Router.CatchUp(c.Ctx); err != nil { // the plan's previous step may have run on another node
		return nil, err
	}
	var current []exchange.RecentPublish // the stored snapshots cover any node that does not respond
	for _, report := range c.Ask(stats.Question{Publishes: &c.Vhost})[1:] {
		current = append(current, report.Publishes...)
	}
	publishes := map[string][]exchange.RecentPublish{}
	for _, each := range c.Router.Publishes().All(c.Vhost, current...) {
		publishes[each.Vhost] = append(publishes[each.Vhost], each)
	}
	uses, consumers, migrations := c.Stats.Links.Uses(), c.QueueUsers(), importstate.Stamps(c.Store, c.Now())
	for _, p := range c.Visible() {
		v := plan.NewTopology(p.Vhost())
		if err := c.addPlannedTopics(v, p); err != nil {
			return nil, err
		}
		c.addPlannedExchanges(v, p)
		c.addPublishers(v, publishes[v.Vhost])
		c.addPlannedUsers(v, consumers)
		for _, u := range uses {
			if u.Vhost == v.Vhost && (!v.Partial || v.Queues[u.Queue] != nil) {
				v.AddLink(u)
			}
		}
		v.Migrating = importstate.IsJoined(c.Store, v.Vhost) || slices.ContainsFunc(migrations, func(s importstate.Stamp) bool { return s.Vhost == v.Vhost })
		all = append(all, v)
	}
	return all, nil
}

// addPlannedUsers adds the users' permissions to the plan's input, but only for an administrator,
// who can list them anyway.
func (c *call) addPlannedUsers(v *plan.Topology, consumers []stats.QueueUser) {
	if slices.ContainsFunc(consumers, func(u stats.QueueUser) bool { return u.Queue == "" && u.Vhost == v.Vhost }) {
		v.Notes = append(v.Notes, "Before any switch: "+idleLinkWarning+".")
	}
	for _, u := range consumers {
		if q := v.Queues[u.Queue]; q != nil && u.Vhost == v.Vhost {
			q.Linked = q.Linked || u.IsLink
			if !slices.Contains(q.Users, u.User) {
				q.Users = append(q.Users, u.User)
			}
		}
	}
	if c.Caller.Table != nil && !c.Table.HasTag(c.Caller.Identity, access.TagAdministrator) {
		return
	}
	v.Users = &plan.Users{
		Permissions: c.Table.Permissions("", v.Vhost), Topics: c.Table.TopicPermissions("", v.Vhost),
		ACLs: c.Table.ACLs(v.Vhost, func(access.ACL) bool { return true }), Administrators: map[string]bool{},
	}
	for _, p := range v.Users.Permissions {
		v.Users.Administrators[p.User] = c.Table.HasTag(access.Identity{Name: p.User}, access.TagAdministrator)
	}
}

// addPublishers shows a routing key only to a user who could consume its messages, because a key
// can hold personal data. The tag monitoring is not enough for that.
func (c *call) addPublishers(v *plan.Topology, publishes []exchange.RecentPublish) {
	reader, seesUsers, hidden := access.Unrestricted(c.By(), v.Vhost), c.SeesAll(), false
	if c.Caller.Table != nil {
		reader = c.Table.Principal(c.Caller.Identity, v.Vhost, "")
	}
	for _, each := range publishes {
		key := string(each.Key)
		if !seesUsers && each.User != reader.Name() {
			each.User = ""
		}
		if q := v.Queues[key]; q != nil && each.Exchange == "" {
			q.Addressed = true
		}
		switch {
		case each.Exchange != "" && v.Exchanges[each.Exchange] == nil:
		case each.Omitted:
			v.Incomplete = append(v.Incomplete, each.Exchange)
		case each.Exchange == "" && v.Queues[key] == nil && v.Topics[key] == nil:
		case !c.mayReadKey(reader, each.Exchange, key):
			hidden = true
		default:
			v.Publishers = append(v.Publishers, plan.Publisher{
				Exchange: each.Exchange, Key: key, User: each.User, ContentType: each.ContentType, Last: each.Last * 1000,
			})
		}
	}
	if hidden {
		v.Notes = append(v.Notes, "Some AMQP publishers are not listed, because you may not read their messages.")
	}
}

func (c *call) mayReadKey(p *access.Principal, source, key string) bool {
	if source == "" {
		return p.May(access.Read, access.FindQueue(c.Topics, p.Vhost(), key))
	}
	return c.Router.MayRead(p, exchange.Binding{Namespace: p.Vhost(), Source: source, Key: key})
}

func (c *call) addPlannedTopics(v *plan.Topology, p *access.Principal) error {
	topics, err := c.Topics.List(v.Vhost)
	for _, t := range topics {
		route := plan.Route{Exchange: t.Config[topic.ConfigRouteExchange], Key: t.Config[topic.ConfigRouteKey]}
		switch {
		case t.IsReadOnly() || t.Undelivered:
			v.Topics[t.Name] = &plan.Topic{Unpairable: true}
		case !p.May(access.Describe, access.Topic(t)):
			v.Partial = true
		case t.IsDeclared():
			if v.Queues[t.Name], err = c.plannedQueue(t, route); err != nil {
				return err
			}
		default:
			v.Topics[t.Name] = &plan.Topic{
				Route: route, Partitions: len(t.Shards), NoCutover: t.WhyNoEventTopic() != "",
				Unpairable: t.IsMQTT() || t.Compacts() || t.Captures(), PairedWith: c.Router.PairedWith(t),
			}
		}
	}
	for _, q := range v.Queues {
		q.Cutover = slices.DeleteFunc(q.Cutover, func(name string) bool { return v.Partial && v.Topics[name] == nil })
	}
	return err
}

func (c *call) plannedQueue(t *topic.Topic, route plan.Route) (*plan.Queue, error) {
	arguments, err := queue.ArgumentsOf(t)
	cutTo, topics := c.Queues.CutoverOf(t)
	planned := &plan.Queue{
		Kind: plan.KindOf(arguments), Arguments: arguments, Policies: queue.AppliedTo(t), Validates: t.SchemaRule() != nil,
		AutoDelete: t.AutoDelete || queue.PurposeOf(t) == feed.Purpose, Exclusive: t.Owner != "" || t.Hidden,
		Route: route, Partitions: len(t.Shards), Group: cmp.Or(cutTo, t.MovedTo), Cutover: topics,
	}
	if q, err := c.Queues.Find(t.Namespace, t.Name, t.Owner); err == nil { // a deleted queue has no consumers
		planned.Consumers, planned.Delays = int(q.Consumers()), q.IsDelayQueue()
	}
	for _, name := range []string{t.Name, topic.KafkaName(t.Name)} {
		if _, err := c.Groups.IsShareGroup(t.Namespace, name); err == nil {
			planned.ShareGroup, planned.IsShared = name, c.isConsumedBy(name, t, planned.Consumers > 0)
		} else if name == t.Name && errtype.Is[*group.TypeError](err) {
			planned.NameIsTaken = !c.Groups.IsLeftByRollback(t.Namespace, name)
		}
	}
	planned.Overridden = c.Groups.Overridden(t.Namespace, cmp.Or(planned.ShareGroup, t.Name))
	return planned, err
}

// isConsumedBy reports whether a queue's share group has replaced, or is replacing, its workers. A
// group without members counts only if it has read no other topic, and the queue has no consumers.
func (c *call) isConsumedBy(shareGroup string, t *topic.Topic, hasConsumers bool) bool {
	g, err := c.Groups.Summary(t.Namespace, shareGroup)
	if err != nil || c.Groups.ShareTerms(t.Namespace, shareGroup).Conflict != nil {
		return false
	}
	if len(g.Members) == 0 {
		return !hasConsumers && !slices.ContainsFunc(g.Offsets, func(b group.Bookmark) bool { return b.Topic != t.ID })
	}
	return slices.ContainsFunc(g.Members, func(m group.MemberSummary) bool { return slices.Contains(m.Topics, topic.KafkaName(t.Name)) })
}

func (c *call) addPlannedExchanges(v *plan.Topology, p *access.Principal) {
	for _, d := range c.ExchangesOf(p) {
		if d.Name != "" {
			v.Exchanges[d.Name] = &plan.Exchange{Declaration: d, Policies: c.Router.AppliedTo(v.Vhost, d.Name)}
		}
	}
	for _, pairing := range c.Router.Pairings(v.Vhost) {
		if x := v.Exchanges[pairing.Exchange]; x != nil {
			x.TopicPer, x.Partitions = pairing.TopicPer, pairing.Partitions
		}
	}
	v.Bindings = c.Router.Bindings(v.Vhost)
	for _, b := range v.Bindings {
		v.Partial = v.Partial || v.Exchanges[b.Source] == nil || b.ToExchange && v.Exchanges[b.Destination] == nil
	}
}
