package rabbitmq

import (
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// idleFormat is the time format of RabbitMQ's idle_since.
const idleFormat = "2006-01-02T15:04:05.000-07:00"

func (c *call) describeQueue(t *topic.Topic) (object, error) {
	queueStats, err := c.QueueCensus()
	if err != nil {
		return nil, err
	}
	d, err := c.Describe(t)
	if err == nil {
		d, err = c.Queues.AsManaged(t, d)
	}
	if err != nil {
		return nil, err
	}
	size, err := c.StoredBytes(t)
	if err != nil {
		return nil, err
	}
	depth := queueStats.Of(t)
	r := c.QueueReading(t, depth)
	o := object{
		"name": t.Name, "vhost": t.Namespace, "node": c.Stats.Cluster.Node, "type": d.Type, "state": "running",
		"durable": t.Durable, "auto_delete": t.AutoDelete, "exclusive": t.Owner != "",
		"arguments": api.DescribeTable(d.Arguments), "consumers": d.Consumers,
		"message_stats": stats.QueueStats(r), "message_bytes": size,
		"internal": false, "internal_owner": false, "policy": nil, "operator_policy": nil,
		"memory": 0, // in RabbitMQ, the memory of the queue's Erlang process
		"polylog": stats.WithOutRates(object{
			"partitions": len(t.Shards), "ack_policy": t.AckPolicy.String(), "paused": c.Queues.IsPaused(t), "messages_delayed": d.Delayed,
			"moved_to": t.MovedTo, "open_transaction": c.Queues.HasOpenTransaction(t), "counted_since_ms": c.ReadingSince(t),
		}, t, r),
	}
	addPolicies(o, queue.AppliedTo(t))
	if d.DeliveryLimit >= 0 {
		o["delivery_limit"] = d.DeliveryLimit
	} else if d.Type == "quorum" {
		o["delivery_limit"] = "unlimited"
	}
	if d.Type != "classic" {
		c.addMembers(o)
	}
	used := time.UnixMilli(max(r.Changed, t.Created))
	if c.Now().Sub(used) >= stats.SampleStep && !slices.ContainsFunc(r.Rates, func(rate float64) bool { return rate != 0 }) {
		o["idle_since"] = used.UTC().Format(idleFormat)
	}
	depth.Ready, depth.Delayed = d.Ready, d.Delayed // these counts are exact
	c.addAgentFields(o, t, depth, size)
	o = stats.TallyOf(t, depth, r.Rates).WithDepths(o)
	c.addDepthSamples(o, t, depth)
	return o, nil
}

// addMembers lists the nodes of a quorum queue or stream. Every node stores and serves every
// queue, so the node that responds is the leader.
func (c *call) addMembers(o object) {
	if c.members == nil {
		states := c.vhostStates()
		c.members = slices.Sorted(maps.Keys(states))
		c.online = slices.DeleteFunc(slices.Clone(c.members), func(name string) bool { return states[name] != "running" })
	}
	o["leader"], o["members"], o["online"] = c.Stats.Cluster.Node, c.members, c.online
}

func (c *call) listQueues() (any, error) {
	var all []*topic.Topic
	for _, p := range c.Visible() {
		some, err := c.QueuesOf(p)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	queueStats, err := c.QueueCensus()
	if err != nil {
		return nil, err
	}
	l := api.ListOfTopics(all, c.describeQueue)
	l.Prepare = func(rows []api.Row) { c.FetchReadings(false, rows) }
	l.Quick = map[string]func(int) any{
		"messages":                           func(i int) any { return queueStats.Of(all[i]).Messages() },
		"messages_ready":                     func(i int) any { return queueStats.Of(all[i]).Ready },
		"messages_unacknowledged":            func(i int) any { return queueStats.Of(all[i]).Unacknowledged },
		"consumers":                          func(i int) any { return queueStats.Of(all[i]).Consumers },
		"message_stats.publish_details.rate": func(i int) any { return c.Stats.AppendRate(all[i]) },
	}
	return l, nil
}

func (c *call) getQueue() (any, error) {
	t, err := c.FindQueue()
	if err != nil {
		return nil, err
	}
	c.FetchReadings(false, []api.Row{{Vhost: t.Namespace, Name: t.Name}})
	o, err := c.describeQueue(t)
	if err != nil {
		return nil, err
	}
	if o["consumer_details"] = []any{}; o["consumers"] != int64(0) {
		o["consumer_details"], err = c.consumersOfQueue()
	}
	return o, err
}

func (c *call) putQueue(f *api.Fields) (any, error) {
	d, err := definitions.ReadQueue(c.Vhost, c.Path["queue"], f)
	if err == nil {
		err = c.Queues.AllowDeclare(c.Principal, &d)
	}
	if err != nil {
		return nil, err
	}
	_, absent := c.FindQueue()
	if err = c.Queues.DeclareManaged(c.Ctx, d); err == nil && absent != nil {
		c.LogChange("declared the queue", d.Name)
	}
	return api.Stored(absent != nil), err
}

func (c *call) deleteQueue() (any, error) {
	t, err := c.FindQueue()
	if err != nil {
		return nil, err
	}
	_, err = c.Queues.Delete(c.Ctx, c.Vhost, t.Name, "", c.Query.Get("if-unused") == "true", c.Query.Get("if-empty") == "true")
	return c.Done(err, "deleted the queue", t.Name)
}

func (c *call) purgeQueue() (any, error) {
	_, err := c.Queues.Purge(c.Ctx, c.Vhost, c.Path["queue"], "")
	return c.Done(err, "purged the queue", c.Path["queue"])
}
