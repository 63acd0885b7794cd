package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// Publisher is the latest AMQP or STOMP publish with one routing key.
type Publisher struct {
	Exchange    string `json:"exchange"`
	Key         string `json:"key"`
	User        string `json:"user,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	Last        int64  `json:"last"` // Unix ms

	Topic     string   `json:"topic,omitempty"`     // the topic to which this publisher switches
	Wildcards []string `json:"wildcards,omitempty"` // the wildcard binding keys that match its routing key
}

// planPublishers finds the topic and the wildcard bindings of each remembered routing key.
func (p *planner) planPublishers() {
	literal, broad := map[address]string{}, map[string][]Producer{}
	for _, to := range p.out.Producers {
		if to.Key == "" || to.Exchange != "" && p.Exchanges[to.Exchange].Type == exchange.Topic && !eventtopic.IsLiteral(to.Key) {
			broad[to.Exchange] = append(broad[to.Exchange], to)
		} else {
			literal[address{to.Exchange, to.Key}] = to.Topic
		}
	}
	wildcards := map[string][]string{}
	for _, from := range p.Publishers {
		from.Topic = literal[address{from.Exchange, from.Key}]
		takes := func(to Producer) bool { return to.Key == "" || eventtopic.Overlap(to.Key, from.Key) }
		if i := slices.IndexFunc(broad[from.Exchange], takes); from.Topic == "" && i >= 0 {
			from.Topic = broad[from.Exchange][i].Topic
		}
		if _, known := wildcards[from.Exchange]; !known {
			wildcards[from.Exchange] = p.wildcardsOf(from.Exchange)
		}
		for _, key := range wildcards[from.Exchange] {
			if eventtopic.Overlap(key, from.Key) {
				from.Wildcards = append(from.Wildcards, key)
			}
		}
		p.out.Publishers = append(p.out.Publishers, from)
	}
	for _, name := range p.Incomplete {
		p.note("Exchange %s has had more routing keys than the broker remembers, so some AMQP publishers are not listed.", quoteExchange(name))
	}
}

// mayBeAddressed reports whether any queue may get messages through the default exchange, because
// the broker could not remember all queues that do.
func (p *planner) mayBeAddressed() bool { return slices.Contains(p.Incomplete, "") }

// wildcardsOf returns a limited number of an exchange's wildcard binding keys.
func (p *planner) wildcardsOf(name string) []string {
	var keys keySet
	for _, b := range p.from[name] {
		if p.Exchanges[name].Type == exchange.Topic && len(keys.wildcards) < wildcardsCompared {
			keys.add(b.Key)
		}
	}
	return slices.Sorted(slices.Values(keys.wildcards))
}

func quoteExchange(name string) string { return Quote(cmp.Or(name, access.DefaultExchange)) }

func (p Publisher) String() string {
	parts := []string{"last at " + time.UnixMilli(p.Last).UTC().Format(time.DateTime) + " UTC"}
	add := func(label, text string) {
		if text != "" {
			parts = append(parts, label+" "+Quote(text))
		}
	}
	add("user", p.User)
	add("content type", p.ContentType)
	for _, key := range p.Wildcards {
		add("behind", key)
	}
	add("switch to topic", p.Topic)
	return fmt.Sprintf("%s, %s: %s", quoteExchange(p.Exchange), Quote(p.Key), strings.Join(parts, ", "))
}
