package message

import "encoding/json"

// Describe returns copies of the properties that are present, under their names in RabbitMQ's
// management API, for encoding as JSON.
func (p *Properties) Describe() map[string]any {
	headers := map[string]json.RawMessage{}
	for it := p.Headers.Fields(); it.Next(); {
		headers[string(it.field.Name)] = appendJSON(nil, it.field.Value)
	}
	present := map[string]any{}
	for i, property := range []struct { // in the order of the flags
		name  string
		value any
	}{
		{"content_type", string(p.ContentType)}, {"content_encoding", string(p.ContentEncoding)},
		{"headers", headers}, {"delivery_mode", p.DeliveryMode}, {"priority", p.Priority},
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
