package polylog

import (
	"cmp"
	"fmt"

	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// summarizeWarning is like summarize, but adds warnings. It warns if a restart would delete records
// that the topic keeps for Kafka or MQTT, and if the topic routes to a missing exchange. A missing
// exchange is not an error, because an application may declare it later.
func (c *call) summarizeWarning(t *topic.Topic) Topic {
	s, name := c.summarize(t), t.Config[topic.ConfigRouteExchange]
	if !t.OutlivesRestart() && t.IsQueue() && (t.ChosenPolicy() != topic.Delete || t.IsRouted()) {
		s.Warnings = append(s.Warnings, temporaryWarning(t, "its records and settings"))
	}
	if rule := t.SchemaRule(); rule != nil && rule.Subject != "" && !rule.Counts && confluent.Sees(c.Principal, rule.Subject) {
		s.Warnings = append(s.Warnings, schemaWarnings(c.Schemas.In(t.Namespace), rule)...)
	}
	if !t.IsRouted() || name == access.DefaultExchange || !c.Principal.May(access.Describe, access.Exchange(name)) {
		return s
	}
	if _, err := c.Router.Exchange(t.Namespace, name); errtype.Is[*exchange.UnknownError](err) {
		s.Warnings = append(s.Warnings, fmt.Sprintf("there is no exchange %q (%s), so Kafka producers are refused until it is declared", name, topic.ConfigRouteExchange))
	}
	return s
}

// bindingWarnings warns if a restart would remove a binding, because the queue could not be made
// durable.
func bindingWarnings(t *topic.Topic) []string {
	if t.OutlivesRestart() {
		return nil
	}
	return []string{temporaryWarning(t, "this binding")}
}

func temporaryWarning(t *topic.Topic, with string) string {
	return fmt.Sprintf("queue %q is temporary, so a restart deletes it with %s; use a durable queue that is not exclusive", t.Name, with)
}

func schemaWarnings(registry schema.Vhost, rule *topic.SchemaRule) (all []string) {
	x, err := registry.Version(rule.Subject, cmp.Or(rule.Version, schema.Latest), false)
	if schema.Is(err, schema.NoVersion) {
		return []string{fmt.Sprintf("the subject %q has no version %d, so messages without a schema ID fail validation", rule.Subject, rule.Version)}
	} else if err != nil {
		return []string{fmt.Sprintf("the subject %q has no schema, so all messages fail validation until one is added", rule.Subject)}
	}
	if s, err := registry.Schema(x.ID); err == nil && s.Type == schema.Avro && rule.Stamps && rule.Version == 0 {
		all = append(all, fmt.Sprintf("Avro messages without a schema ID are stamped with the newest version, "+
			"even if the publisher used another; pin the version with %s=%d",
			topic.ConfigSchemaVersion, x.Number))
	}
	if name, exists := registry.UnappliedRule(rule); exists {
		all = append(all, fmt.Sprintf("the subject %q has rules, such as %.100q, which the broker does not run", rule.Subject, name))
	}
	return all
}
