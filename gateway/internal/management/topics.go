package management

import (
	"net/http"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/gateway/internal/topicapi"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *call) listTopics() (any, error) {
	var l list
	for _, p := range c.visible() {
		inventory := topicapi.NewInventory(c.ctx, c.views(), p)
		all, err := inventory.Topics(c.query.Get("hidden") == "true")
		if err != nil {
			return nil, err
		}
		lags := sync.OnceValues(inventory.Lags)
		for _, t := range all {
			l = append(l, item{t.Namespace, t.Name, func() (object, error) {
				byTopic, err := lags()
				if err != nil {
					return nil, err
				}
				return c.describeTopic(t, inventory.Summarize(t), byTopic[t.Name])
			}})
		}
	}
	return l, nil
}

func (c *call) describeTopic(t *topic.Topic, s topicapi.Topic, lags []int64) (object, error) {
	var sum tally
	_, err := c.count(&sum, t)
	return object{
		"vhost": t.Namespace, "name": s.Name, "kind": s.Kind, "partitions": s.Partitions, "ack_policy": s.AckPolicy,
		"records": s.Records, "settings": s.Settings,
		"ready": sum.ready, "unacknowledged": sum.unacknowledged, "delayed": sum.delayed, "consumers": sum.consumers,
		"paused": c.Queues.IsPaused(t), "moved_to": t.MovedTo, "groups": len(lags), "lag": slices.Max(append(lags, 0)),
	}, err
}

func (c *call) createTopic() (any, error) {
	created, err := calling(topicapi.CreateTopic)(c)
	return reply{status: http.StatusCreated, body: created}, err
}
