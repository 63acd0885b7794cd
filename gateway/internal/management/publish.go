package management

import (
	"encoding/base64"
	"encoding/json"
	"math"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// publishMax bounds the body of a publish, with the payload in its encoding.
const publishMax = 4 << 20

// readProperties ignores names that are no property, as RabbitMQ does.
func readProperties(f *fields) (p message.Properties) {
	has := func(name string, flag uint16) bool {
		if f.has(name) {
			p.Flags |= flag
		}
		return f.has(name)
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
			*text.to = []byte(f.text(text.name))
		}
	}
	if has("headers", message.FlagHeaders) {
		p.Headers = f.table("headers")
	}
	if has("delivery_mode", message.FlagDeliveryMode) {
		p.DeliveryMode = uint8(f.number("delivery_mode", 0, math.MaxUint8, 0))
	}
	if has("priority", message.FlagPriority) {
		p.Priority = uint8(f.number("priority", 0, math.MaxUint8, 0))
	}
	if has("timestamp", message.FlagTimestamp) {
		p.Timestamp = uint64(f.number("timestamp", 0, math.MaxInt64, 0))
	}
	if _, ok := message.ParseExpiration(p.Expiration); !ok && p.Has(message.FlagExpiration) {
		f.refuse("expiration", "must be a whole number of milliseconds")
	}
	return p
}

func (c *call) readMessage(f *fields) (m message.Published, err error) {
	m = message.Published{
		Exchange: []byte(c.exchangeName("exchange")), RoutingKey: []byte(f.required("routing_key")), Body: []byte(f.required("payload")),
	}
	switch f.required("payload_encoding") {
	case "string":
	case "base64":
		if m.Body, err = base64.StdEncoding.AppendDecode(nil, m.Body); err != nil {
			f.refuse("payload", "is not base64")
		}
	default:
		f.refuse("payload_encoding", "must be string or base64")
	}
	if len(m.Body) > c.MessageMax {
		f.refuse("payload", "is larger than amqp.message_max")
	}
	nested := &fields{values: f.object("properties")}
	p := readProperties(nested)
	switch {
	case f.err != nil:
		return m, f.err
	case nested.err != nil:
		return m, at("properties", nested.err)
	case p.Has(message.FlagUserID) && !c.principal.MaySendAs(p.UserID):
		return m, badRequest("user_id property set to '%s' but authenticated user was '%s'", p.UserID, c.by())
	}
	m.Properties, err = p.AppendTo(nil)
	return m, err
}

// allowRoutingKey checks the right on the queue that a message for the default exchange names, before
// the rest of the body is decoded. The route has checked the right on any other exchange.
func (c *call) allowRoutingKey() error {
	if c.exchangeName("exchange") != "" || c.principal.IsUnrestricted() {
		return nil
	}
	var only struct {
		Key string `json:"routing_key"`
	}
	if json.Unmarshal(c.body, &only) != nil {
		return nil // decoding says what is wrong, and routing checks the right again
	}
	return c.principal.Allow(access.Put, access.FindQueue(c.Topics, c.vhost, only.Key))
}

// publish answers when the message is durable.
func (c *call) publish() (any, error) {
	if err := c.allowRoutingKey(); err != nil {
		return nil, err
	}
	f, err := c.fields()
	if err != nil {
		return nil, err
	}
	m, err := c.readMessage(f)
	if err != nil {
		return nil, err
	}
	c.Router.Refresh() // the node has caught up, so the route needs no condition
	to := exchange.Route{Publisher: c.principal}
	if err := c.Router.Route(c.vhost, &m, &to); err != nil {
		return nil, err
	}
	c.Router.CountPublished(c.vhost, m.Exchange, 1, len(to.Queues))
	g := publish.Gathering{Log: c.store, Gate: c.Router.Gate()}
	if err := g.Add(to.Queues, &to.Message, c.Now().UnixMilli()); err != nil {
		return nil, err
	}
	if g.Len() > 0 {
		err = g.Commit(c.ctx, c.store, logstore.Txn{Wait: logstore.Durable})
	}
	if err == nil && len(g.Refused()) > 0 {
		err = badRequest("Unable to publish message. Check queue limits.")
	}
	return object{"routed": len(to.Queues) > 0}, err
}
