package message

import "math"

// Revive returns the queue that last dead-lettered a message, and the message to send back there.
// That message has the exchange and routing key that it had in that queue, and keeps its history.
// ok is false for a message without a usable HeaderDeath.
func Revive(letter *Delivered) (queue string, p Published, ok bool) {
	entry := lastDeathEntry(letter)
	died, _ := entry.Get("queue")
	exchange, _ := entry.Get("exchange")
	name, ok := died.Text()
	p = Published{RoutingKey: name, Properties: letter.Properties, Body: letter.Body, Addressed: true}
	p.Tombstone = letter.Body == nil
	p.Exchange, _ = exchange.Text()
	if keys := arrayOf(entry, "routing-keys").Values(); keys.Next() {
		p.RoutingKey, _ = keys.Value().Text()
		if !keys.Next() && hasCC(letter) { // the history lists the keys of CC unless they were ignored
			p.Chain = IgnoreCC
		}
	}
	return string(name), p, ok && max(len(name), len(p.Exchange), len(p.RoutingKey)) <= shortStringMax
}

func hasCC(letter *Delivered) bool {
	var p Properties
	return p.Parse(letter.Properties) == nil && p.Headers.has(ccName)
}

// DeathSummary is the first entry of a dead letter's history.
type DeathSummary struct {
	Queue  string `json:"queue"`
	Reason string `json:"reason"`
	Count  int64  `json:"count"`   // how often that queue dead-lettered it for that reason
	Time   int64  `json:"time_ms"` // the time of the first such death, rounded down to seconds
}

// LastDeath returns where and why a message was last dead-lettered. ok is false if it is not a dead
// letter. Any publisher can write the history, so the texts are truncated to the length of a name.
func LastDeath(letter *Delivered) (d DeathSummary, ok bool) {
	entry := lastDeathEntry(letter)
	field := func(name string) Value { v, _ := entry.Get(name); return v }
	queue, ok := field("queue").Text()
	reason, _ := field("reason").Text()
	seconds, _ := field("time").Timestamp()
	count, _ := field("count").Int()
	return DeathSummary{
		Queue: string(queue[:min(len(queue), shortStringMax)]), Reason: string(reason[:min(len(reason), shortStringMax)]),
		Count: count, Time: int64(min(seconds, math.MaxInt64/1000)) * 1000,
	}, ok
}

// Matches reports whether the death has this queue and reason. An empty text stands for any.
func (d DeathSummary) Matches(queue, reason string) bool {
	return (queue == "" || queue == d.Queue) && (reason == "" || reason == d.Reason)
}

// lastDeathEntry returns an empty table for a message without a history.
func lastDeathEntry(letter *Delivered) (entry Table) {
	var props Properties
	if props.Parse(letter.Properties) == nil {
		if history := arrayOf(props.Headers, HeaderDeath).Values(); history.Next() {
			entry, _ = history.Value().Table()
		}
	}
	return entry
}
