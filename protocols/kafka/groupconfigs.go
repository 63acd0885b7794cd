package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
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
		return c.server.opts.Groups.CheckSettings(c.namespace, name, changes)
	}
	return c.server.opts.Groups.Alter(c.ctx, c.namespace, name, changes, how.replace)
}

// allowDeadLetters checks the permissions of group.Coordinator.DeadLetterAccess.
func (c *connection) allowDeadLetters(name string, changes []topic.Change, how alteration) error {
	to, copied, err := c.server.opts.Groups.DeadLetterAccess(c.namespace, name, changes, how.replace)
	if to == "" {
		return err
	}
	if _, err := c.find(access.Put, to); errtype.Is[*access.RefusedError](err) { // it need not exist yet
		return err
	}
	for i := 0; i < len(copied) && err == nil; i++ {
		_, err = c.find(access.Read, topic.KafkaName(copied[i].Name))
	}
	return err
}
