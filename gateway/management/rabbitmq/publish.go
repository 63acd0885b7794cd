package rabbitmq

import (
	"encoding/base64"
	"encoding/json"
	"errors"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/timing"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// publishMax limits the body of a publish request, including the encoded payload.
const publishMax = 4 << 20

func (c *call) readMessage(f *api.Fields) (m message.Published, err error) {
	m = message.Published{
		Exchange: []byte(c.ExchangeName("exchange")), RoutingKey: []byte(f.Required("routing_key")), Body: []byte(f.Required("payload")),
	}
	switch f.Required("payload_encoding") {
	case "string":
	case "base64":
		if m.Body, err = base64.StdEncoding.AppendDecode(nil, m.Body); err != nil {
			f.Refuse("payload", "is not base64")
		}
	default:
		f.Refuse("payload_encoding", "must be string or base64")
	}
	if len(m.Body) > c.MessageMax {
		f.Refuse("payload", "is larger than amqp.message_max")
	}
	nested := &api.Fields{Values: f.Object("properties")}
	p := api.ReadProperties(nested)
	switch {
	case f.Err != nil:
		return m, f.Err
	case nested.Err != nil:
		return m, api.At("properties", nested.Err)
	case p.Has(message.FlagUserID) && !c.Principal.MaySendAs(p.UserID):
		return m, api.BadRequest("user_id property set to '%s' but authenticated user was '%s'", p.UserID, c.By())
	}
	m.Properties, err = p.AppendTo(nil)
	return m, err
}

// allowRoutingKey checks the permission on the queue that a message for the default exchange names,
// before the rest of the body is decoded. For any other exchange, the route has already checked the
// permission.
func (c *call) allowRoutingKey() error {
	if c.ExchangeName("exchange") != "" || c.Principal.IsUnrestricted() {
		return nil
	}
	var only struct {
		Key string `json:"routing_key"`
	}
	if json.Unmarshal(c.Body, &only) != nil {
		return nil // decoding reports the error, and routing checks the permission again
	}
	return c.Principal.Allow(access.Put, access.FindQueue(c.Topics, c.Vhost, only.Key))
}

// publish publishes a message, and responds once it is durable.
func (c *call) publish() (any, error) {
	arrived := timing.Now()
	if err := c.allowRoutingKey(); err != nil {
		return nil, err
	}
	f, err := c.Fields()
	if err != nil {
		return nil, err
	}
	m, err := c.readMessage(f)
	if err != nil {
		return nil, err
	}
	c.Router.Refresh() // the node has caught up, so the route needs no condition
	to := exchange.Route{Publisher: c.Principal}
	if err := c.Router.Route(c.Vhost, &m, &to); err != nil {
		return nil, err
	}
	c.Router.CountPublished(c.Vhost, m.Exchange, 1, len(to.Queues))
	c.Router.Remember(c.Vhost, &m, &to)
	if len(to.Queues) == 0 {
		c.Topics.End(topic.EndUnroutable, topic.Told, 1)
	}
	g := publish.WriteBatch{Log: c.Store, Gate: c.Router.Gate(), Quota: c.Router.Quota(c.Vhost), Direct: true}
	if err := g.AddCaptured(to.Queues, to.Captures, &to.Message, c.Now().UnixMilli()); err != nil {
		return nil, err
	}
	if g.Len() > 0 {
		err = g.Commit(c.Ctx, c.Store, logstore.Txn{Wait: logstore.Durable})
	}
	for _, why := range g.Refusals() {
		if _, isViolation := errors.AsType[*publish.SchemaError](why); err == nil && isViolation {
			err = api.BadRequest("%v", why)
		} else if err == nil {
			err = api.BadRequest("Unable to publish message. Check queue limits.")
		}
	}
	if err == nil {
		c.ConfirmTimes.Add(arrived.Elapsed(), 1)
	}
	return object{"routed": !c.Router.IsUnroutable(&to)}, err
}
