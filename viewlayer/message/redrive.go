package message

// Revive returns the queue in which a dead letter died last, and the message as it goes back there:
// with the exchange and routing key that it had in that queue, and with its history. ok is false
// for a message without a usable HeaderDeath.
func Revive(letter *Delivered) (queue string, p Published, ok bool) {
	var props Properties
	if props.Parse(letter.Properties) != nil {
		return "", p, false
	}
	history := arrayOf(props.Headers, HeaderDeath).Values()
	if !history.Next() {
		return "", p, false
	}
	entry, _ := history.Value().Table()
	died, _ := entry.Get("queue")
	exchange, _ := entry.Get("exchange")
	name, ok := died.Text()
	p = Published{RoutingKey: name, Properties: letter.Properties, Body: letter.Body, Addressed: true}
	p.Exchange, _ = exchange.Text()
	if keys := arrayOf(entry, "routing-keys").Values(); keys.Next() {
		p.RoutingKey, _ = keys.Value().Text()
	}
	return string(name), p, ok && max(len(name), len(p.Exchange), len(p.RoutingKey)) <= shortStringMax
}
