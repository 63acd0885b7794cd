package access

import "github.com/polylog-broker/polylog/viewlayer/topic"

// AllowCreate checks that a principal may create a topic with its settings. If the principal may use
// only some of MQTT's keys, AllowCreate closes the topic to MQTT. The error is a *RefusedError, or a
// *topic.ConfigError.
func (p *Principal) AllowCreate(topics *topic.Catalog, s *topic.Spec) error {
	var changes []topic.Change
	for name, value := range s.Config {
		changes = append(changes, topic.Change{Op: topic.Set, Name: name, Value: value})
	}
	t := s.Preview()
	if err := p.Allow(Create, Topic(t)); err != nil {
		return err
	}
	if err := p.AllowChanges(topics, t, changes); err != nil || !p.LimitsMQTT() {
		return err
	}
	return s.Set(topic.ConfigMQTT, "false")
}

// AllowChanges checks the settings that reach beyond a topic. The right Alter on the topic itself is
// a question of its own.
func (p *Principal) AllowChanges(topics *topic.Catalog, t *topic.Topic, changes []topic.Change) error {
	for _, c := range changes {
		switch {
		case c.Name == topic.ConfigMQTT && p.LimitsMQTT():
			return p.refuse(Alter, Exchange(MQTTExchange))
		case c.Name == topic.ConfigRouteExchange && c.Op != topic.Reset:
			if err := p.AllowForwarding(topics, Topic(t), c.Value, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
