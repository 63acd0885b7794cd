package management

import (
	"encoding/hex"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// queuesOf returns the topics of a vhost that a principal may see, without the broker's own.
func (c *call) queuesOf(p *access.Principal) ([]*topic.Topic, error) {
	all, err := c.Topics.List(p.Vhost())
	return slices.DeleteFunc(all, func(t *topic.Topic) bool { return t.Internal || !p.May(access.Describe, access.Topic(t)) }), err
}

// findQueue returns the queue that the path names.
func (c *call) findQueue() (*topic.Topic, error) {
	t, err := c.Topics.Find(c.vhost, c.path["queue"])
	if isGone(err) || err == nil && t.Internal {
		return nil, errNotFound
	}
	return t, err
}

// tally sums the figures of queues.
type tally struct{ queues, consumers, ready, unacknowledged, delayed int64 }

// depths counts the messages that wait for a retry among all messages, though they are neither
// ready nor unacknowledged.
func (t tally) depths() map[string]int64 {
	return map[string]int64{
		"messages": t.ready + t.unacknowledged + t.delayed, "messages_ready": t.ready, "messages_unacknowledged": t.unacknowledged,
	}
}

// count adds a queue to a tally. The first call reads the claims of all queues.
func (c *call) count(sum *tally, t *topic.Topic) (d queue.Description, err error) {
	if c.held == nil {
		if c.held, err = c.Queues.Unacknowledged(c.ctx); err != nil {
			return d, err
		}
	}
	if d, err = c.Queues.Describe(t); err == nil {
		*sum = tally{sum.queues + 1, sum.consumers + d.Consumers, sum.ready + d.Ready, sum.unacknowledged + c.held[t.ID], sum.delayed + d.Delayed}
	}
	return d, err
}

func (c *call) sumQueues(vhosts ...*access.Principal) (sum tally, err error) {
	for _, p := range vhosts {
		all, err := c.queuesOf(p)
		if err != nil {
			return sum, err
		}
		for _, t := range all {
			if _, err := c.count(&sum, t); err != nil && !isGone(err) {
				return sum, err
			}
		}
	}
	return sum, nil
}

func (c *call) describeQueue(t *topic.Topic) (object, error) {
	var sum tally
	d, err := c.count(&sum, t)
	if err != nil {
		return nil, err
	}
	id, now := hex.EncodeToString(t.ID[:]), c.Now()
	o := object{
		"name": t.Name, "vhost": t.Namespace, "node": c.Cluster.Node, "type": d.Type, "state": "running",
		"durable": t.Durable, "auto_delete": t.AutoDelete, "exclusive": t.Owner != "",
		"arguments": describeTable(d.Arguments), "effective_policy_definition": object{}, "consumers": d.Consumers,
		"message_stats": c.rates.add(object{}, "published "+id, now, map[string]int64{"publish": d.Appended}),
		"polylog": object{
			"partitions": len(t.Shards), "ack_policy": t.AckPolicy.String(), "paused": c.Queues.IsPaused(t), "messages_delayed": d.Delayed,
		},
	}
	if d.DeliveryLimit >= 0 {
		o["delivery_limit"] = d.DeliveryLimit
	}
	return c.rates.add(o, "queue "+id, now, sum.depths()), nil
}

func (c *call) listQueues() (any, error) {
	var l list
	for _, p := range c.visible() {
		all, err := c.queuesOf(p)
		if err != nil {
			return nil, err
		}
		l = slices.Grow(l, len(all))
		for _, t := range all {
			l = append(l, item{t.Namespace, t.Name, func() (object, error) { return c.describeQueue(t) }})
		}
	}
	return l, nil
}

func (c *call) getQueue() (any, error) {
	t, err := c.findQueue()
	if err != nil {
		return nil, err
	}
	return c.describeQueue(t)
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
	f, err := c.body()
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
