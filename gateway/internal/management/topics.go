package management

import (
	"net/http"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *call) listTopics() (any, error) {
	var all []*topic.Topic
	describers := map[string]func(*topic.Topic) (object, error){} // by vhost
	for _, p := range c.visible() {
		inventory := topicapi.NewInventory(c.ctx, c.views(), p)
		some, err := inventory.Topics(c.query.Get("hidden") == "true")
		if err != nil {
			return nil, err
		}
		lags := sync.OnceValues(inventory.Lags)
		all, describers[p.Vhost()] = append(all, some...), func(t *topic.Topic) (object, error) {
			byTopic, err := lags()
			if err != nil {
				return nil, err
			}
			return c.describeTopic(t, inventory.Summarize(t), byTopic[t.Name])
		}
	}
	census, err := c.queueCensus()
	l := listOfTopics(all, func(t *topic.Topic) (object, error) { return describers[t.Namespace](t) })
	l.quick = map[string]func(int) any{
		"ready":          func(i int) any { return census.Of(all[i]).Ready },
		"unacknowledged": func(i int) any { return census.Of(all[i]).Unacknowledged },
		"delayed":        func(i int) any { return census.Of(all[i]).Delayed },
		"consumers":      func(i int) any { return census.Of(all[i]).Consumers },
	}
	return l, err
}

// describeTopic needs the call's census.
func (c *call) describeTopic(t *topic.Topic, s topicapi.Topic, lags []int64) (object, error) {
	d, err := c.Queues.Describe(t)
	return object{
		"vhost": t.Namespace, "name": s.Name, "kind": s.Kind, "partitions": s.Partitions, "ack_policy": s.AckPolicy,
		"records": s.Records, "settings": s.Settings,
		"ready": d.Ready, "unacknowledged": c.census.Of(t).Unacknowledged, "delayed": d.Delayed, "consumers": d.Consumers,
		"paused": c.Queues.IsPaused(t), "moved_to": t.MovedTo, "groups": len(lags), "lag": slices.Max(append(lags, 0)),
	}, err
}

func (c *call) createTopic() (any, error) {
	created, err := calling(topicapi.CreateTopic)(c)
	return reply{status: http.StatusCreated, body: created}, err
}
