package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AlterConfigs (33): v0 to v2. v2 is flexible.

// alterConfigs replaces the settings of topics: those that the request leaves out are reset.
func (c *call) alterConfigs() {
	req := c.req.(*kmsg.AlterConfigsRequest)
	resources := make([]kmsg.IncrementalAlterConfigsRequestResource, len(req.Resources))
	for i, rr := range req.Resources {
		resources[i].ResourceType, resources[i].ResourceName = rr.ResourceType, rr.ResourceName
		for _, rc := range rr.Configs {
			set := kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: kmsg.IncrementalAlterConfigOp(topic.Set), Name: rc.Name, Value: rc.Value}
			resources[i].Configs = append(resources[i].Configs, set)
		}
	}
	c.conn.work.Go(func() {
		resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
		for _, out := range c.alterAll(resources, alteration{validateOnly: req.ValidateOnly, replace: true}) {
			resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(out))
		}
		c.respond(resp)
	})
}
