package polylog

import (
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// GroupSettings holds the settings that a group has set.
type GroupSettings struct {
	Name     string            `json:"name"`
	Settings map[string]string `json:"settings"`
}

// setGroup changes the settings of a group, which need not exist.
func setGroup(p *httpcall.Parameters) action {
	var changes []topic.Change
	for _, s := range pairs(p, "setting") {
		changes = append(changes, topic.Change{Op: topic.Set, Name: s.name, Value: s.value})
	}
	for _, name := range p.List("reset") {
		changes = append(changes, topic.Change{Op: topic.Reset, Name: name})
	}
	return func(c *call) (any, error) {
		answer := GroupSettings{c.Path["group"], map[string]string{}}
		if len(changes) > 0 {
			if err := c.alterGroup(answer.Name, changes); err != nil {
				return nil, err
			}
		}
		all, err := c.Groups.Settings(c.Vhost, answer.Name)
		for _, s := range all {
			if s.IsSet {
				answer.Settings[s.Name] = s.Value
			}
		}
		return answer, err
	}
}

func (c *call) alterGroup(name string, changes []topic.Change) error {
	if err := c.Store.CatchUp(c.Ctx); err != nil { // another node may just have declared its queue
		return err
	}
	to, copied, err := c.Groups.DeadLetterAccess(c.Vhost, name, changes, false)
	if to != "" && err == nil {
		resource := access.TopicNamed(to)
		if t, unknown := c.Topics.FindKafka(c.Vhost, to); unknown == nil {
			resource = access.Topic(t)
		}
		err = c.Principal.Allow(access.Put, resource)
	}
	for i := 0; i < len(copied) && err == nil; i++ {
		err = c.Principal.Allow(access.Read, access.Topic(copied[i]))
	}
	if err != nil {
		return err
	}
	return c.Groups.Alter(c.Ctx, c.Vhost, name, changes, false)
}
