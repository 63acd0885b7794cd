package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// IncrementalAlterConfigs (44): v0 to v1.
//
// v1 is flexible. MirrorMaker stops copying to a broker that lacks this request.

// incrementalAlterConfigs changes the settings of topics, and answers once they are durable.
func (c *call) incrementalAlterConfigs() {
	req := c.req.(*kmsg.IncrementalAlterConfigsRequest)
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	c.conn.work.Go(func() {
		resp.Resources = c.alterAll(req.Resources, alteration{validateOnly: req.ValidateOnly})
		c.respond(resp)
	})
}

// alteration says how the changes of a request are applied.
type alteration struct {
	validateOnly bool
	replace      bool // settings that the request does not name are reset
}

// alterAll changes the settings of each resource, and returns one result for each distinct
// resource.
func (c *call) alterAll(resources []kmsg.IncrementalAlterConfigsRequestResource, how alteration) []kmsg.IncrementalAlterConfigsResponseResource {
	count := map[resource]int{}
	var asked []*kmsg.IncrementalAlterConfigsRequestResource
	for i := range resources {
		rr := &resources[i]
		key := resource{rr.ResourceType, rr.ResourceName}
		if count[key]++; count[key] == 1 {
			asked = append(asked, rr)
		}
	}
	results := make([]kmsg.IncrementalAlterConfigsResponseResource, len(asked))
	behind := c.server.catchUp(c.conn.ctx) // another node may just have created the topic
	c.server.inParallel(len(asked), func(i int) {
		rr, out, err := asked[i], &results[i], behind
		if count[resource{rr.ResourceType, rr.ResourceName}] > 1 {
			err = &unfulfilledError{codeInvalidRequest, "the request has the resource more than once"}
		} else if err == nil {
			err = c.alter(rr, how)
		}
		out.ResourceType, out.ResourceName = rr.ResourceType, rr.ResourceName
		out.ErrorCode, out.ErrorMessage = c.code(err), errorMessage(err)
	})
	return results
}

func (c *call) alter(rr *kmsg.IncrementalAlterConfigsRequestResource, how alteration) error {
	switch changes, err := changesOf(rr.Configs); {
	case err != nil:
		return err
	case rr.ResourceType == resourceTopic:
		return c.conn.alterTopic(rr.ResourceName, changes, how)
	case rr.ResourceType == resourceGroup:
		return c.conn.alterGroup(rr.ResourceName, changes, how)
	case rr.ResourceType == resourceBroker:
		return c.alterBroker(rr.ResourceName, changes, how)
	}
	return &unfulfilledError{codeInvalidRequest, fmt.Sprintf("resources of type %d have no settings that can be changed", rr.ResourceType)}
}

func (c *connection) alterTopic(name string, changes []topic.Change, how alteration) error {
	t, err := c.findManaged(access.AlterConfigs, name)
	if err != nil {
		return err
	}
	var kept []string
	if how.replace {
		changes = t.Replacing(changes)
		kept = omittedSettings(t, changes)
	}
	if err := c.principal().AllowChanges(c.server.opts.Topics, t, changes); err != nil {
		return err
	}
	if how.validateOnly {
		_, err := c.server.opts.Topics.Validate(t, changes)
		return err
	}
	if err := c.server.opts.Topics.AlterByKafka(c.ctx, t, changes, kept...); err != nil {
		return err
	}
	if len(kept) > 0 {
		c.server.complain("kafka: AlterConfigs omits %s of topic %q, but never removes Polylog's own settings; "+
			"use 'polylog topic set -reset' to remove them", strings.Join(kept, ", "), t.Name)
	}
	for _, change := range changes {
		if change.Name == minInSyncName && change.Op == topic.Set {
			c.server.warnOfMinimum(c.server.replication(c.net), name, change.Value)
		}
	}
	return nil
}

func changesOf(configs []kmsg.IncrementalAlterConfigsRequestResourceConfig) (changes []topic.Change, err error) {
	seen := map[string]bool{}
	for _, rc := range configs {
		change := topic.Change{Op: topic.Operation(rc.Op), Name: rc.Name}
		switch {
		case seen[rc.Name]:
			return nil, &unfulfilledError{codeInvalidRequest, fmt.Sprintf("the request changes %.100s more than once", rc.Name)}
		case change.Op < topic.Set || change.Op > topic.Subtract:
			return nil, &unfulfilledError{codeInvalidRequest, fmt.Sprintf("unknown operation %d; use set (0), delete (1), append (2) or subtract (3)", rc.Op)}
		case rc.Value != nil:
			change.Value = *rc.Value
		case change.Op != topic.Reset:
			return nil, &unfulfilledError{codeInvalidRequest, fmt.Sprintf("configuration %.100s has a null value", rc.Name)}
		}
		seen[rc.Name] = true
		changes = append(changes, change)
	}
	return changes, nil
}

// findManaged returns a topic that Kafka clients may change.
func (c *connection) findManaged(right access.Right, name string) (*topic.Topic, error) {
	t, err := c.find(right, name)
	if err == nil && t.Internal {
		return nil, &readOnlyError{t.Name}
	}
	return t, err
}

// omittedSettings returns the topic's explicit settings that the changes do not name.
func omittedSettings(t *topic.Topic, changes []topic.Change) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t.OwnConfig())), func(name string) bool {
		return !t.IsExplicit(name) || slices.ContainsFunc(changes, func(c topic.Change) bool { return c.Name == name })
	})
}
