package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// groupConfigs returns the settings of a group, which need not exist.
func (c *call) groupConfigs(name string) (all []config, err error) {
	if err := c.conn.allowGroup(access.DescribeConfigs, name); err != nil {
		return nil, err
	}
	settings, err := c.server.opts.Groups.Settings(c.conn.namespace, name)
	for _, s := range settings {
		cf := config{name: s.Name, value: s.Value, kind: kmsg.ConfigTypeString, ofGroup: true, set: s.IsSet, about: s.About}
		if s.IsNumber {
			cf.kind = kmsg.ConfigTypeInt
		} else if s.IsBoolean {
			cf.kind = kmsg.ConfigTypeBoolean
		}
		all = append(all, cf)
	}
	return all, err
}

func (c *connection) alterGroup(name string, changes []topic.Change, how alteration) error {
	if err := c.allowGroup(access.AlterConfigs, name); err != nil {
		return err
	}
	if err := c.allowDeadLetters(name, changes, how); err != nil {
		return err
	}
	if how.validateOnly {
		return c.server.opts.Groups.CheckSettings(changes)
	}
	return c.server.opts.Groups.Alter(c.ctx, c.namespace, name, changes, how.replace)
}

// allowDeadLetters requires the right to write to a group's dead-letter topic from a client that
// names the topic, or that makes the broker copy records to it.
func (c *connection) allowDeadLetters(group string, changes []topic.Change, how alteration) error {
	name, isSet := "", false
	if !how.replace {
		name = c.server.opts.Groups.ShareFailures(c.namespace, group).Topic
	}
	for _, change := range changes {
		if change.Name == sharefail.TopicName {
			name = ""
			if change.Op == topic.Set {
				name = strings.TrimSpace(change.Value)
			}
		}
		isSet = isSet || change.Op == topic.Set && (change.Name == sharefail.TopicName || change.Name == sharefail.CopyRecord)
	}
	if !isSet || name == "" {
		return nil
	}
	if _, err := c.find(access.Put, name); errtype.Is[*access.RefusedError](err) {
		return err
	}
	return nil // as in Kafka, the topic need not exist yet
}
