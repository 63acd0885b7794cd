package topicapi

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// summarizeWarning is summarize, with a warning if the topic routes to an exchange that does not
// exist. That is no error, because an application may declare the exchange later.
func (c *call) summarizeWarning(t *topic.Topic) Topic {
	s, name := c.summarize(t), t.Config[topic.ConfigRouteExchange]
	if !t.IsRouted() || !c.by.May(access.Describe, access.Exchange(name)) {
		return s
	}
	if _, err := c.Router.Exchange(t.Namespace, name); errors.As(err, new(*exchange.UnknownError)) {
		s.Warnings = []string{fmt.Sprintf("there is no exchange %q (%s), so Kafka producers are refused until it is declared", name, topic.ConfigRouteExchange)}
	}
	return s
}

// bindingWarnings says if a restart removes a binding to a queue that itself stays.
func (c *call) bindingWarnings(t *topic.Topic, source string) []string {
	x, err := c.Router.Exchange(t.Namespace, source)
	if err != nil || x.Durable || c.store.IsFollowing() || t.Unmoved().KeepsExchanges() || !t.OutlivesRestart() {
		return nil
	}
	when := ""
	if t.MovedTo != "" {
		when = " once the queue has moved back"
	}
	return []string{fmt.Sprintf("exchange %q is not durable, so a restart removes this binding%s; declare it as durable, or let the application bind the queue", source, when)}
}
