package session

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// dropTooOld counts a QoS 0 message that was dropped because the session lags too far.
func (s *Session) dropTooOld(name string) {
	s.v.dropped.Add(1)
	s.v.topics.NoteIncident(topic.IncidentSlowSubscriber, s.id.namespace(), name, 1, func() string {
		return fmt.Sprintf("client %.64q", s.id.client())
	})
}

// dropOversized counts a message that exceeds the client's maximum packet size.
func (s *Session) dropOversized() {
	s.v.dropped.Add(1)
	s.v.topics.NoteIncident(topic.IncidentPacketSize, s.id.namespace(), s.id.client(), 1, nil)
}

// noteUnchecked records that subscribers got an AMQP message through amq.topic without the schema
// validation that an MQTT publish would have had.
func (v *View) noteUnchecked(namespace string, routingKey []byte) {
	t := v.topicOf(namespace, message.AppendSwapped(nil, routingKey))
	if t != nil && t.SchemaRule() != nil && !t.IsClosedToMQTT() {
		v.topics.NoteIncident(topic.IncidentSchemaBypassed, namespace, t.Name, 1, nil)
	}
}
