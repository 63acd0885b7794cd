// Package mqttprops converts between MQTT PUBLISH properties and message properties. The MQTT
// server and MQTT bridges both use it.
package mqttprops

import (
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// Read sets the properties of a message. It appends the user properties to user, and
// returns that list.
func Read(ps wire.Properties, m *message.MQTT, user []record.RecordHeader) []record.RecordHeader {
	start := len(user)
	for p := range ps.All() {
		switch p.ID {
		case wire.PayloadFormat:
			m.UTF8 = p.Int == 1
		case wire.MessageExpiry:
			m.Expires, m.Expiry = true, p.Int
		case wire.ContentType:
			m.ContentType = p.Value
		case wire.ResponseTopic:
			m.ResponseTopic = p.Value
		case wire.CorrelationData:
			m.CorrelationData = p.Value
		case wire.UserProperty:
			user = append(user, record.RecordHeader{Key: p.Name, Value: p.Value})
		}
	}
	m.User = user[start:]
	return user
}

func Append(ps wire.Properties, d *session.Delivery) wire.Properties {
	m := d.Message
	if m.UTF8 {
		ps = ps.AddInt(wire.PayloadFormat, 1)
	}
	if m.Expires {
		ps = ps.AddInt(wire.MessageExpiry, d.Expiry)
	}
	if m.ContentType != nil {
		ps = ps.AddBytes(wire.ContentType, m.ContentType)
	}
	if m.ResponseTopic != nil {
		ps = ps.AddBytes(wire.ResponseTopic, m.ResponseTopic)
	}
	if m.CorrelationData != nil {
		ps = ps.AddBytes(wire.CorrelationData, m.CorrelationData)
	}
	for _, h := range m.User {
		ps = ps.AddUser(h.Key, h.Value)
	}
	for _, id := range d.SubscriptionIDs {
		ps = ps.AddInt(wire.SubscriptionIdentifier, id)
	}
	return ps
}
