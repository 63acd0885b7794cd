package api

import (
	"math"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// ReadProperties ignores names that are not properties, as RabbitMQ does.
func ReadProperties(f *Fields) (p message.Properties) {
	has := func(name string, flag uint16) bool {
		if f.Has(name) {
			p.Flags |= flag
		}
		return f.Has(name)
	}
	for _, text := range []struct {
		name string
		flag uint16
		to   *[]byte
	}{
		{"content_type", message.FlagContentType, &p.ContentType}, {"content_encoding", message.FlagContentEncoding, &p.ContentEncoding},
		{"correlation_id", message.FlagCorrelationID, &p.CorrelationID}, {"reply_to", message.FlagReplyTo, &p.ReplyTo},
		{"expiration", message.FlagExpiration, &p.Expiration}, {"message_id", message.FlagMessageID, &p.MessageID},
		{"type", message.FlagType, &p.Type}, {"user_id", message.FlagUserID, &p.UserID},
		{"app_id", message.FlagAppID, &p.AppID}, {"cluster_id", message.FlagClusterID, &p.ClusterID},
	} {
		if has(text.name, text.flag) {
			*text.to = []byte(f.Text(text.name))
		}
	}
	if has("headers", message.FlagHeaders) {
		p.Headers = f.Table("headers")
	}
	if has("delivery_mode", message.FlagDeliveryMode) {
		p.DeliveryMode = uint8(f.Number("delivery_mode", 0, math.MaxUint8, 0))
	}
	if has("priority", message.FlagPriority) {
		p.Priority = uint8(f.Number("priority", 0, math.MaxUint8, 0))
	}
	if has("timestamp", message.FlagTimestamp) {
		p.Timestamp = uint64(f.Number("timestamp", 0, math.MaxInt64, 0))
	}
	if _, ok := message.ParseExpiration(p.Expiration); !ok && p.Has(message.FlagExpiration) {
		f.Refuse("expiration", "must be a whole number of milliseconds")
	}
	return p
}
