package polylog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/management/bindingkey"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const spreadAdvice = "to spread them, set " + topic.ConfigRecordKey + ", for example to message-id or header:NAME"

// partitionsByRoutingKey reports whether routing keys choose among several partitions of the topic.
func partitionsByRoutingKey(t *topic.Topic) bool {
	return len(t.Shards) > 1 && t.Priorities == nil && t.KeySource() == ""
}

// keyWarnings reports a binding key that is valid, but unlikely to do what the user intends.
func (c *call) keyWarnings(t *topic.Topic, b exchange.Binding) []string {
	x, err := c.Router.Exchange(b.Namespace, b.Source)
	if x.Type == exchange.Delayed {
		value, _ := x.Arguments.Get("x-delayed-type")
		name, _ := value.Bytes()
		x.Type = exchange.Type(name)
	}
	if err != nil || x.Type != exchange.Direct && x.Type != exchange.Topic {
		return nil
	}
	switch text := bindingkey.Warning(b.Source, x.Type, b.Key, "bind each key, or create a topic with "+topic.ConfigCaptureExchanges); {
	case text != "":
		return []string{text}
	case x.Type == exchange.Topic && b.Key == "":
		return []string{"an empty binding key matches only an empty routing key; use # to match all messages"}
	case !strings.ContainsAny(b.Key, "#*") && b.Key != "" && partitionsByRoutingKey(t):
		return []string{fmt.Sprintf("this binding's messages have one routing key, so they fill 1 of %d partitions; %s", len(t.Shards), spreadAdvice)}
	}
	return nil
}

// captureWarnings reports the likely mistakes in a capture topic that was just configured.
func (c *call) captureWarnings(t *topic.Topic) (all []string) {
	if !t.Captures() {
		return nil
	}
	if !c.matchesAnExchange(t.Config[topic.ConfigCaptureExchanges]) {
		all = append(all, "no exchange matches "+topic.ConfigCaptureExchanges+" yet; it is a regular expression, and .* matches all exchanges")
	}
	isUnlimited := func(setting string) bool { return strings.HasPrefix(cmp.Or(t.Config[setting], "-1"), "-") }
	if isUnlimited(topic.ConfigRetentionBytes) && isUnlimited(topic.ConfigRetentionMillis) {
		all = append(all, "captured messages stay until retention ends, and a full disk blocks publishers; set retention.bytes or retention.ms")
	}
	if partitionsByRoutingKey(t) {
		all = append(all, "messages with the same routing key fill one partition; "+spreadAdvice)
	}
	return all
}

// matchesAnExchange reports true in case of doubt, so that the caller does not warn.
func (c *call) matchesAnExchange(pattern string) bool {
	matches, err := access.CompilePattern(pattern)
	if err != nil {
		return true
	}
	mayMatch := func(x exchange.Declaration) bool {
		found, err := matches(cmp.Or(x.Name, access.DefaultExchange))
		return found || err != nil
	}
	return mayMatch(exchange.Declaration{}) || slices.ContainsFunc(c.ExchangesOf(c.Principal), mayMatch)
}
