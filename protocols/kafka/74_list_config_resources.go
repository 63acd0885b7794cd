package kafka

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ListConfigResources (74): v0 lists subscriptions to client metrics (KIP-714), v1 any kind of
// resource (KIP-1142).

// Kafka has these kinds of resource too. None of them exists here.
const (
	resourceBrokerLogger  = kmsg.ConfigResourceType(8)
	resourceClientMetrics = kmsg.ConfigResourceType(16)
)

// listConfigResources names the topics, the brokers, and the groups that have their own settings.
func (c *call) listConfigResources() {
	req := c.req.(*kmsg.ListConfigResourcesRequest)
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	kinds := slices.Compact(slices.Sorted(slices.Values(req.ResourceTypes)))
	if len(kinds) == 0 && req.Version >= 1 {
		kinds = []int8{int8(resourceTopic), int8(resourceBroker), int8(resourceGroup)}
	}
	for _, kind := range kinds {
		names, err := c.configResources(kmsg.ConfigResourceType(kind))
		if err != nil {
			c.refuseWith(err)
			return
		}
		for _, name := range names {
			resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: kind})
		}
	}
	c.respond(resp)
}

// configResources returns the names of the resources of one kind that the client may describe.
func (c *call) configResources(kind kmsg.ConfigResourceType) (names []string, err error) {
	switch kind {
	case resourceTopic:
		topics, err := c.conn.listed()
		for _, t := range topics {
			names = append(names, topic.KafkaName(t.Name))
		}
		return names, err
	case resourceBroker:
		for _, b := range c.server.brokers(c.conn.net) {
			names = append(names, strconv.Itoa(int(b.ID)))
		}
	case resourceGroup:
		names, err = c.server.opts.Groups.WithSettings(c.conn.namespace)
		names = slices.DeleteFunc(names, func(name string) bool { return !c.conn.principal().May(access.Describe, access.Group(name)) })
	case resourceBrokerLogger, resourceClientMetrics:
	default:
		err = &unfulfilledError{codeUnsupportedVersion, "Kafka has no such type of resource"}
	}
	return names, err
}
