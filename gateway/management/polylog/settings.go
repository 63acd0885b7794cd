package polylog

import (
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// listSettings lists a queue's effective settings, each with its origin.
func (c *call) listSettings() (any, error) {
	t, err := c.FindQueue()
	if err != nil {
		return nil, err
	}
	settings, err := c.Queues.Settings(t)
	return api.ListOf(settings, func(s queue.Setting) object {
		o := describeChoice(s.Ranked[0])
		o["name"] = s.Name
		var overridden []object
		for _, choice := range s.Ranked[1:] {
			overridden = append(overridden, describeChoice(choice))
		}
		if overridden != nil {
			o["overrides"] = overridden
		}
		return o
	}), err
}

func describeChoice(c policy.Choice) object {
	var b message.TableBuilder
	b.Value("value", c.Value)
	t, _ := b.Table() // the value comes from a valid table
	o := api.DescribeTable(t)
	o["origin"] = string(c.Origin)
	if c.Policy != "" {
		o["policy"] = c.Policy
	}
	return o
}
