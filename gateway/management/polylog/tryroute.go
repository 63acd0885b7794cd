package polylog

import (
	"cmp"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// tryRoute shows where an exchange would send a message, as far as the caller may see.
func (c *call) tryRoute() (any, error) {
	m, err := c.readTrial()
	if err != nil {
		return nil, err
	}
	e, err := c.Router.Explain(c.Vhost, &m)
	if err != nil {
		return nil, err
	}
	p := c.Principal
	isHidden := func(name string) bool { return !p.May(access.Describe, access.Exchange(name)) }
	queues, bindings, alternates := []string{}, []object{}, []object{}
	cutOver := map[string]string{}
	for _, t := range e.Queues {
		if !p.May(access.Describe, access.Topic(t)) {
			continue
		}
		// A queue that is cut over gets only the messages that none of its event topics gets.
		group, topics := c.Queues.CutoverOf(t)
		if group != "" && slices.ContainsFunc(e.Queues, func(other *topic.Topic) bool { return slices.Contains(topics, other.Name) }) {
			cutOver[t.Name] = group
		} else {
			queues = append(queues, t.Name)
		}
	}
	slices.Sort(queues)
	for _, b := range e.Bindings {
		if c.SeesEnds(p, b) {
			bindings = append(bindings, definitions.DescribeBinding(b))
		}
	}
	for _, b := range e.Alternates {
		if c.SeesEnds(p, b) {
			alternates = append(alternates, object{"source": b.Source, "destination": b.Destination})
		}
	}
	answer := object{
		"queues": queues, "bindings": bindings, "alternates": alternates,
		"exchanges": api.OrEmpty(slices.DeleteFunc(e.Exchanges, isHidden)), "delayed_by": api.OrEmpty(slices.DeleteFunc(e.DelayedBy, isHidden)),
		"mqtt_subscribers": string(m.Exchange) == message.TopicExchange && c.Sessions.HasSubscribers(c.Vhost, m.RoutingKey),
	}
	if len(cutOver) > 0 {
		answer["cut_over"] = cutOver
	}
	var captures []string
	for _, t := range e.Captures {
		if p.May(access.DescribeConfigs, access.Topic(t)) {
			captures = append(captures, t.Name)
		}
	}
	if len(captures) > 0 {
		slices.Sort(captures)
		answer["captures"] = captures
	}
	return answer, nil
}

// readTrial returns a message with the routing key and headers of the query.
func (c *call) readTrial() (m message.Published, err error) {
	p := c.Parameters
	m = message.Published{Exchange: []byte(c.ExchangeName("exchange")), RoutingKey: []byte(p.MaybeEmpty("routing_key"))}
	if len(m.RoutingKey) > math.MaxUint8 {
		p.Refuse("routing_key", "has more than 255 bytes")
	}
	headers, err := api.ParseFields([]byte(cmp.Or(p.MaybeEmpty("headers"), "{}")))
	if err != nil {
		p.Refuse("headers", "must be a JSON object")
	}
	if err := p.Finish(); err != nil {
		return m, err
	}
	f := &api.Fields{Values: object{"headers": headers.Values}}
	properties := api.ReadProperties(f)
	m.Properties, err = properties.AppendTo(nil)
	return m, cmp.Or(f.Err, err)
}
