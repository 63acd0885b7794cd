package polylog

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// featureKeys lists the settings that are shown as features in a list of queues.
var featureKeys = []string{
	"message-ttl", "expires", "max-age", "max-length", "max-length-bytes", "dead-letter-exchange", "dead-letter-routing-key",
	"delivery-limit", "max-priority", "single-active-consumer",
}

// features returns the effective values of the featureKeys that an argument or a policy sets.
func (c *call) features(t *topic.Topic) (object, error) {
	found := object{}
	if !isDeclared(t) || !c.Principal.May(access.DescribeConfigs, access.Topic(t)) {
		return found, nil
	}
	settings, err := c.Queues.Settings(t)
	for _, s := range settings {
		if first := s.Ranked[0]; slices.Contains(featureKeys, s.Name) && first.Origin != policy.FromDefault && first.Origin != policy.FromMove {
			found[s.Name] = describeChoice(first)["value"]
		}
	}
	return found, err
}

// isDeclared reports whether the topic is a queue or a stream, both of which RabbitMQ calls queues.
func isDeclared(t *topic.Topic) bool { return t.IsQueue() || t.Arguments != nil }
