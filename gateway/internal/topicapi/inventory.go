package topicapi

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Inventory is what a principal may see in its vhost, for a list that describes only one page.
type Inventory struct{ c *call }

// NewInventory returns the inventory for one request.
func NewInventory(ctx context.Context, views Views, p *access.Principal) Inventory {
	return Inventory{&call{Views: views, ctx: ctx, store: views.Topics.Store(), vhost: p.Vhost(), by: p}}
}

// Topics returns the topics. The hidden ones are exclusive, auto-delete and server-named queues.
func (i Inventory) Topics(withHidden bool) ([]*topic.Topic, error) { return i.c.topics(withHidden) }

// Summarize returns a topic as the call list shows it.
func (i Inventory) Summarize(t *topic.Topic) Topic { return i.c.summarize(t) }

// Records returns the field Records of Summarize, at less cost.
func (i Inventory) Records(t *topic.Topic) int64 { return i.c.records(t) }

// Groups returns the groups.
func (i Inventory) Groups() ([]group.Summary, error) { return i.c.groups() }

// DescribeGroup returns a group as the call show shows it.
func (i Inventory) DescribeGroup(g *group.Summary) Group { return i.c.describeGroup(g) }

// Lags returns the lag of each group that reads a topic, by the topic's name.
func (i Inventory) Lags() (map[string][]int64, error) {
	groups, err := i.c.groups()
	lags := map[string][]int64{}
	for _, g := range groups {
		for _, p := range i.c.describeGroup(&g).Topics {
			lags[p.Topic] = append(lags[p.Topic], p.Lag)
		}
	}
	return lags, err
}
