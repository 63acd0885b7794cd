package management

import (
	"cmp"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// tryRoute shows where an exchange would send a message, as far as the caller may see.
func (c *call) tryRoute() (any, error) {
	m, err := c.readTrial()
	if err != nil {
		return nil, err
	}
	e, err := c.Router.Explain(c.vhost, &m)
	if err != nil {
		return nil, err
	}
	p := cmp.Or(c.principal, access.Unrestricted(c.by(), c.vhost)) // the tag monitoring needs no principal
	isHidden := func(name string) bool { return !p.May(access.Describe, access.Exchange(name)) }
	queues, bindings, alternates := []string{}, []object{}, []object{}
	for _, t := range e.Queues {
		if p.May(access.Describe, access.Topic(t)) {
			queues = append(queues, t.Name)
		}
	}
	slices.Sort(queues)
	for _, b := range e.Bindings {
		if c.seesEnds(p, b) {
			bindings = append(bindings, describeBinding(b))
		}
	}
	for _, b := range e.Alternates {
		if c.seesEnds(p, b) {
			alternates = append(alternates, object{"source": b.Source, "destination": b.Destination})
		}
	}
	return object{
		"queues": queues, "bindings": bindings, "alternates": alternates,
		"exchanges": orEmpty(slices.DeleteFunc(e.Exchanges, isHidden)), "delayed_by": orEmpty(slices.DeleteFunc(e.DelayedBy, isHidden)),
		"mqtt_subscribers": string(m.Exchange) == message.TopicExchange && c.Sessions.HasSubscribers(c.vhost, m.RoutingKey),
	}, nil
}

// readTrial returns a message with the routing key and headers of the query.
func (c *call) readTrial() (m message.Published, err error) {
	p := c.parameters
	m = message.Published{Exchange: []byte(c.exchangeName("exchange")), RoutingKey: []byte(p.MaybeEmpty("routing_key"))}
	if len(m.RoutingKey) > math.MaxUint8 {
		p.Refuse("routing_key", "has more than 255 bytes")
	}
	headers, err := parseFields([]byte(cmp.Or(p.MaybeEmpty("headers"), "{}")))
	if err != nil {
		p.Refuse("headers", "must be a JSON object")
	}
	if err := p.Finish(); err != nil {
		return m, err
	}
	f := &fields{values: object{"headers": headers.values}}
	properties := readProperties(f)
	m.Properties, err = properties.AppendTo(nil)
	return m, cmp.Or(f.err, err)
}
