package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/sharefail"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/group"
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

// allowDeadLetters checks a client that names a group's dead-letter topic or enables copying. The
// client must be allowed to write to that topic, and to read the records that would be copied.
func (c *connection) allowDeadLetters(name string, changes []topic.Change, how alteration) error {
	var terms sharefail.Terms
	if !how.replace {
		terms = c.server.opts.Groups.ShareFailures(c.namespace, name)
	}
	isSet := false
	for _, change := range changes {
		value := ""
		if change.Op == topic.Set {
			value = strings.TrimSpace(change.Value)
		}
		switch change.Name {
		case sharefail.TopicName:
			terms.Topic, isSet = value, isSet || change.Op == topic.Set
		case sharefail.CopyRecord:
			terms.Copies, isSet = strings.EqualFold(value, "true"), isSet || change.Op == topic.Set
		}
	}
	if !isSet || terms.Topic == "" {
		return nil
	}
	// As in Kafka, neither the topic nor the group need exist yet.
	if _, err := c.find(access.Put, terms.Topic); errtype.Is[*access.RefusedError](err) {
		return err
	}
	g, err := c.server.opts.Groups.Summary(c.namespace, name)
	if !terms.Copies || errtype.Is[*group.NotFoundError](err) {
		return nil
	}
	for _, b := range g.Offsets {
		if t, unknown := c.server.opts.Topics.FindID(b.Topic); unknown == nil && err == nil {
			_, err = c.find(access.Read, topic.KafkaName(t.Name))
		}
	}
	return err
}
