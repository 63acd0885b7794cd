package polylog

import (
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (c *call) listTopics() (any, error) {
	var all []*topic.Topic
	vhosts := map[string]*call{} // keyed by vhost, like lags
	lags := map[string]func() (map[string][]int64, error){}
	for _, p := range c.Visible() {
		within := c.as(p)
		some, err := within.topics(c.Query.Get("hidden") == "true")
		if err != nil {
			return nil, err
		}
		if c.Query.Get("queues") == "true" {
			some = slices.DeleteFunc(some, func(t *topic.Topic) bool { return !isDeclared(t) })
		}
		all, vhosts[p.Vhost()], lags[p.Vhost()] = append(all, some...), within, sync.OnceValues(within.lags)
	}
	needsFeatures := c.Columns().Has("features") || strings.HasPrefix(c.Query.Get("sort"), "features")
	queueStats, err := c.QueueCensus()
	l := api.ListOfTopics(all, func(t *topic.Topic) (object, error) {
		byTopic, err := lags[t.Namespace]()
		if err != nil {
			return nil, err
		}
		within := vhosts[t.Namespace]
		o, err := c.describeTopic(t, queueStats, within.summarize(t), byTopic[t.Name])
		if cutover := within.cutoverOf(t); err == nil && cutover != nil {
			o["cutover"] = cutover
		}
		if err == nil && needsFeatures {
			o["features"], err = within.features(t)
		}
		return o, err
	})
	l.Prepare = func(rows []api.Row) { c.FetchReadings(false, rows) }
	l.Quick = map[string]func(int) any{
		"in_rate": func(i int) any { return c.Stats.AppendRate(all[i]) },
		"bytes": func(i int) any {
			size, _ := c.StoredBytes(all[i]) // the descriptions report the error
			return size
		},
		"ready":          func(i int) any { return queueStats.Of(all[i]).Ready },
		"unacknowledged": func(i int) any { return queueStats.Of(all[i]).Unacknowledged },
		"delayed":        func(i int) any { return queueStats.Of(all[i]).Delayed },
		"consumers":      func(i int) any { return queueStats.Of(all[i]).Consumers },
		"records":        func(i int) any { return vhosts[all[i].Namespace].Records(all[i]) },
		"lag": func(i int) any {
			byTopic, _ := lags[all[i].Namespace]() // the descriptions report the error
			return largest(byTopic[all[i].Name])
		},
	}
	return l, err
}

// lags returns the lag of each group that reads a topic, by the topic's name.
func (c *call) lags() (map[string][]int64, error) {
	groups, err := c.groups()
	lags := map[string][]int64{}
	for _, g := range groups {
		for _, p := range c.describeGroup(&g).Topics {
			if !p.RolledBack {
				lags[p.Topic] = append(lags[p.Topic], p.Lag)
			}
		}
	}
	return lags, err
}

func largest(lags []int64) int64 {
	if len(lags) == 0 {
		return 0
	}
	return slices.Max(lags)
}

func (c *call) describeTopic(t *topic.Topic, queueStats *queue.Census, s Topic, lags []int64) (object, error) {
	d, err := c.Describe(t)
	if err != nil {
		return nil, err
	}
	size, err := c.StoredBytes(t)
	r := c.QueueReading(t, queueStats.Of(t))
	return stats.WithOutRates(object{
		"type": d.Type, "policy": queue.AppliedTo(t).Policy, "importing": t.Importing,
		"bytes": size, "in_rate": stats.RoundRate(r.Rate(stats.StatAppended)), "durable": t.Durable, "auto_delete": t.AutoDelete,
		"vhost": t.Namespace, "name": s.Name, "kind": s.Kind, "partitions": s.Partitions, "ack_policy": s.AckPolicy,
		"ack_policy_automatic": s.Automatic, "records": s.Records, "settings": s.Settings,
		"ready": d.Ready, "unacknowledged": queueStats.Of(t).Unacknowledged, "delayed": d.Delayed, "consumers": d.Consumers,
		"paused": c.Queues.IsPaused(t), "moved_to": t.MovedTo, "groups": len(lags), "lag": largest(lags),
	}, t, r), err
}

func (c *call) createTopic() (any, error) {
	created, err := strict(create)(c)
	return api.Reply{Status: http.StatusCreated, Body: created}, err
}
