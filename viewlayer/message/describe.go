package message

import "encoding/json"

// Describe returns copies of the properties that are present, under their names in RabbitMQ's
// management API, for encoding as JSON.
func (p *Properties) Describe() map[string]any {
	present := map[string]any{}
	for i, property := range []struct { // in the order of the flags
		name  string
		value any
	}{
		{"content_type", string(p.ContentType)}, {"content_encoding", string(p.ContentEncoding)},
		{"headers", p.Headers.Describe()}, {"delivery_mode", p.DeliveryMode}, {"priority", p.Priority},
		{"correlation_id", string(p.CorrelationID)}, {"reply_to", string(p.ReplyTo)},
		{"expiration", string(p.Expiration)}, {"message_id", string(p.MessageID)},
		{"timestamp", p.Timestamp}, {"type", string(p.Type)}, {"user_id", string(p.UserID)},
		{"app_id", string(p.AppID)}, {"cluster_id", string(p.ClusterID)},
	} {
		if p.Has(FlagContentType >> i) {
			present[property.name] = property.value
		}
	}
	return present
}

// Describe returns copies of the table's fields, for encoding as JSON.
func (t Table) Describe() map[string]json.RawMessage {
	fields := map[string]json.RawMessage{}
	for it := t.Fields(); it.Next(); {
		fields[string(it.field.Name)] = appendJSON(nil, it.field.Value)
	}
	return fields
}
