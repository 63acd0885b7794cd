package management

import (
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// queuesOf returns the topics of a vhost that a principal may see, without the broker's own.
func (c *call) queuesOf(p *access.Principal) ([]*topic.Topic, error) {
	all, err := c.Topics.List(p.Vhost())
	seesAll := p.IsUnrestricted()
	return slices.DeleteFunc(all, func(t *topic.Topic) bool { return t.Internal || !seesAll && !p.May(access.Describe, access.Topic(t)) }), err
}

// findQueue returns the queue that the path names.
func (c *call) findQueue() (*topic.Topic, error) {
	t, err := c.Topics.Find(c.vhost, c.path["queue"])
	if isGone(err) || err == nil && t.Internal {
		return nil, errNotFound
	}
	return t, err
}

// idleFormat is RabbitMQ's.
const idleFormat = "2006-01-02T15:04:05.000-07:00"

func (c *call) describeQueue(t *topic.Topic) (object, error) {
	census, err := c.queueCensus()
	if err != nil {
		return nil, err
	}
	d, err := c.Queues.Describe(t)
	if err != nil {
		return nil, err
	}
	size, err := c.storedBytes(t)
	if err != nil {
		return nil, err
	}
	depth := census.Of(t)
	r := c.queueReading(t, depth)
	o := object{
		"name": t.Name, "vhost": t.Namespace, "node": c.Cluster.Node, "type": d.Type, "state": "running",
		"durable": t.Durable, "auto_delete": t.AutoDelete, "exclusive": t.Owner != "",
		"arguments": describeTable(d.Arguments), "consumers": d.Consumers,
		"message_stats": queueStats(r), "message_bytes": size,
		"memory": 0, // that of the queue's Erlang process
		"polylog": object{
			"partitions": len(t.Shards), "ack_policy": t.AckPolicy.String(), "paused": c.Queues.IsPaused(t), "messages_delayed": d.Delayed,
			"moved_to": t.MovedTo,
		},
	}
	addPolicies(o, queue.AppliedTo(t))
	if d.DeliveryLimit >= 0 {
		o["delivery_limit"] = d.DeliveryLimit
	}
	used := time.UnixMilli(max(r.Changed, t.Created))
	if c.Now().Sub(used) >= sampleStep && !slices.ContainsFunc(r.Rates, func(rate float64) bool { return rate != 0 }) {
		o["idle_since"] = used.UTC().Format(idleFormat)
	}
	depth.Ready, depth.Delayed = d.Ready, d.Delayed // these are exact
	c.addAgentFields(o, t, depth, size)
	return tallyOf(t, depth, r.Rates).withDepths(o), nil
}

// storedBytes returns what a topic's records take in the log. The sum of their bodies, which
// RabbitMQ gives, could only be found by reading them all.
func (c *call) storedBytes(t *topic.Topic) (sum int64, err error) {
	for _, sh := range t.Shards {
		size, err := c.Topics.Store().Size(c.ctx, sh)
		if errors.As(err, new(*logstore.UnknownShardError)) {
			return 0, &queue.GoneError{Namespace: t.Namespace, Name: t.Name}
		} else if err != nil {
			return 0, err
		}
		sum += size
	}
	return sum, nil
}

func listOfTopics(all []*topic.Topic, describe func(*topic.Topic) (object, error)) indexed {
	return indexed{
		count: len(all), name: func(i int) (string, string) { return all[i].Namespace, all[i].Name },
		describe: func(i int) (object, error) { return describe(all[i]) },
	}
}

func (c *call) listQueues() (any, error) {
	var all []*topic.Topic
	for _, p := range c.visible() {
		some, err := c.queuesOf(p)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	census, err := c.queueCensus()
	if err != nil {
		return nil, err
	}
	l := listOfTopics(all, c.describeQueue)
	l.prepare = func(rows []row) { c.fetchReadings(false, rows) }
	l.quick = map[string]func(int) any{
		"messages":                           func(i int) any { return census.Of(all[i]).Messages() },
		"messages_ready":                     func(i int) any { return census.Of(all[i]).Ready },
		"messages_unacknowledged":            func(i int) any { return census.Of(all[i]).Unacknowledged },
		"consumers":                          func(i int) any { return census.Of(all[i]).Consumers },
		"message_stats.publish_details.rate": func(i int) any { return entry(c.samples.queues.rates(all[i].ID), figureAppended) },
	}
	return l, nil
}

func (c *call) getQueue() (any, error) {
	t, err := c.findQueue()
	if err != nil {
		return nil, err
	}
	c.fetchReadings(false, []row{{Vhost: t.Namespace, Name: t.Name}})
	o, err := c.describeQueue(t)
	if err != nil {
		return nil, err
	}
	if o["consumer_details"] = []any{}; o["consumers"] != int64(0) {
		o["consumer_details"], err = c.consumersOfQueue()
	}
	return o, err
}

func readQueue(vhost, name string, f *fields) (queue.Declaration, error) {
	d := queue.Declaration{
		Namespace: vhost, Name: name, Durable: f.flag("durable", false), AutoDelete: f.flag("auto_delete", false),
		Arguments: f.table("arguments"),
	}
	if f.flag("exclusive", false) {
		f.refuse("exclusive", "needs a connection that owns the queue")
	}
	return d, f.err
}

func (c *call) putQueue() (any, error) {
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	d, err := readQueue(c.vhost, c.path["queue"], f)
	if err == nil {
		err = c.Queues.AllowDeclare(c.principal, &d)
	}
	if err != nil {
		return nil, err
	}
	_, absent := c.findQueue()
	if _, err = c.Queues.Declare(c.ctx, d); err == nil && absent != nil {
		c.logChange("declared the queue", d.Name)
	}
	return stored(absent != nil), err
}

func (c *call) deleteQueue() (any, error) {
	t, err := c.findQueue()
	if err != nil {
		return nil, err
	}
	_, err = c.Queues.Delete(c.ctx, c.vhost, t.Name, "", c.query.Get("if-unused") == "true", c.query.Get("if-empty") == "true")
	if err == nil {
		c.logChange("deleted the queue", t.Name)
	}
	return noContent, err
}

func (c *call) purgeQueue() (any, error) {
	_, err := c.Queues.Purge(c.ctx, c.vhost, c.path["queue"], "")
	if err == nil {
		c.logChange("purged the queue", c.path["queue"])
	}
	return noContent, err
}
