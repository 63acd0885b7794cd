package sidebyside

import (
	"bytes"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A forwarded message must reach only its own queue, and must keep its routing key. Properties that
// cannot be parsed are left unchanged, for the receiving broker to accept or reject.

// address is how a message is published at the source.
type address struct {
	exchange        string
	key, properties []byte
	userID          string
}

// addressShared addresses a message to a shared queue. It uses the default exchange only if that
// changes nothing. An ingress exchange ignores the message's own key and its CC header.
func addressShared(m importapi.Message, queue string, passesRetries bool) address {
	var p message.Properties
	a := address{key: m.RoutingKey, properties: m.Properties}
	isRead := p.Parse(m.Properties) == nil
	if isRead {
		a.userID = string(p.UserID)
	}
	if isRead && len(m.Exchange) == 0 && string(m.RoutingKey) == queue && !hasHeader(&p, "CC") && !hasHeader(&p, "BCC") {
		return a
	}
	a.exchange = ingressName(queue, "")
	if !isRead {
		return a
	}
	if passesRetries {
		a.exchange = ingressName(queue, string(m.Exchange))
	}
	a.properties = withHeaders(&p, m.Properties, func(b *message.TableBuilder) {
		b.Text(exchangeHeader, string(m.Exchange))
		if _, needsKey := exchangeOf(a.exchange); needsKey {
			addBCC(b, ingressKey)
		}
	}, exchangeHeader, "BCC")
	return a
}

func addBCC(b *message.TableBuilder, key string) {
	b.OpenArray("BCC")
	b.Text("", key)
	b.Close()
}

// addressPrivate addresses a message to a queue that no other connection can bind, using the
// queue's name as the key or as BCC. keyIsTaken means that the message's own key names another
// queue, which must not get the message.
func addressPrivate(m importapi.Message, queue string, keyIsTaken bool) address {
	var p message.Properties
	a := address{key: []byte(queue), properties: m.Properties}
	if p.Parse(m.Properties) != nil {
		return a
	}
	a.userID = string(p.UserID)
	if len(m.Exchange) > 0 && !keyIsTaken && !isServerNamed(string(m.RoutingKey)) {
		a.key, a.properties = m.RoutingKey, withHeaders(&p, m.Properties, func(b *message.TableBuilder) { addBCC(b, queue) }, "CC", "BCC")
	} else if hasHeader(&p, "CC") || hasHeader(&p, "BCC") {
		a.properties = withHeaders(&p, m.Properties, func(*message.TableBuilder) {}, "CC", "BCC")
	}
	return a
}

// Restore returns the messages that a one-way import has taken from the source, with the names that
// -both added removed.
func Restore(messages []importapi.Message) []importapi.Message {
	restored := make([]importapi.Message, len(messages))
	for i, m := range messages {
		var p message.Properties
		if m = withoutIngress(m); bytes.Contains(m.Properties, []byte(proxyQueuePrefix)) && p.Parse(m.Properties) == nil {
			if original, isProxyQueue := originalOf(string(p.ReplyTo)); isProxyQueue {
				p.ReplyTo = []byte(original)
				if changed, err := p.AppendTo(nil); err == nil { // properties that were parsed can always be encoded
					m.Properties = changed
				}
			}
		}
		restored[i] = m
	}
	return restored
}

// withoutIngress undoes what an ingress exchange has changed in a message that leaves the source. A
// retry that went through the ingress exchange may lack the header.
func withoutIngress(m importapi.Message) importapi.Message {
	var p message.Properties
	if bytes.Contains(m.Properties, []byte(exchangeHeader)) && p.Parse(m.Properties) == nil && hasHeader(&p, exchangeHeader) {
		if v, _ := p.Headers.Get(exchangeHeader); bytes.HasPrefix(m.Exchange, []byte(ingressPrefix)) {
			text, _ := v.Text()
			m.Exchange = text[:min(len(text), nameMax)]
		}
		m.Properties = withHeaders(&p, m.Properties, func(*message.TableBuilder) {}, exchangeHeader)
	}
	if exchange, has := exchangeOf(string(m.Exchange)); has {
		m.Exchange = []byte(exchange)
	}
	if bytes.Contains(m.Properties, []byte(ingressPrefix)) && p.Parse(m.Properties) == nil && hasHeader(&p, "x-death") {
		fields := p.Headers.Fields()
		p.Headers = message.Table{}
		m.Properties = withHeaders(&p, m.Properties, func(b *message.TableBuilder) {
			for fields.Next() {
				f := fields.Field()
				switch name := string(f.Name); name {
				case "x-death", "x-first-death-exchange", "x-last-death-exchange":
					copyDeath(b, name, f.Value)
				default:
					b.Value(name, f.Value)
				}
			}
		})
	}
	return m
}

// copyDeath copies a dead letter's history without the ingress exchanges, because tools republish a
// dead letter to the exchange in its history.
func copyDeath(b *message.TableBuilder, name string, v message.Value) {
	text, _ := v.Text()
	if table, is := v.Table(); is {
		b.OpenTable(name)
		for it := table.Fields(); it.Next(); {
			copyDeath(b, string(it.Field().Name), it.Field().Value)
		}
		b.Close()
	} else if array, is := v.Array(); is {
		b.OpenArray(name)
		for it := array.Values(); it.Next(); {
			copyDeath(b, "", it.Value())
		}
		b.Close()
	} else if bytes.HasPrefix(text, []byte(ingressPrefix)) && strings.HasSuffix(name, "exchange") {
		exchange, _ := exchangeOf(string(text))
		b.Text(name, exchange)
	} else if string(text) != ingressKey {
		b.Value(name, v)
	}
}

// withoutProxyQueue gives a message that leaves a queue the key that it would have without proxy
// queues.
func withoutProxyQueue(m importapi.Message, q *queue) importapi.Message {
	if q.original != "" {
		m.RoutingKey = bytes.ReplaceAll(m.RoutingKey, []byte(q.name), []byte(q.original))
	}
	return m
}

// withoutCounters removes the headers that a quorum queue adds to its deliveries.
func withoutCounters(m importapi.Message) importapi.Message {
	const delivered, acquired = "x-delivery-count", "x-acquired-count"
	var p message.Properties
	if p.Parse(m.Properties) == nil && (hasHeader(&p, delivered) || hasHeader(&p, acquired)) {
		m.Properties = withHeaders(&p, m.Properties, func(*message.TableBuilder) {}, delivered, acquired)
	}
	return m
}

// CCWarning is the text that follows a queue's name if MayRepeatCC is true for one of its messages.
const CCWarning = "has dead letters with a CC header; if one is dead-lettered again at the other broker, " +
	"the queues that CC selects can get an extra copy"

// MayRepeatCC reports whether a message is a dead letter with a CC header. Its broker may no longer
// route by that header, but AMQP cannot tell the other broker so. Removing it could lose a copy.
func MayRepeatCC(p *message.Properties) bool {
	return hasHeader(p, "CC") && hasHeader(p, message.HeaderDeath)
}

func hasHeader(p *message.Properties, name string) bool {
	_, has := p.Headers.Get(name)
	return has && p.Has(message.FlagHeaders)
}

// withHeaders returns the properties without some headers, and with those that add appends.
func withHeaders(p *message.Properties, unchanged []byte, add func(*message.TableBuilder), without ...string) []byte {
	var b message.TableBuilder
	for it := p.Headers.Fields(); p.Has(message.FlagHeaders) && it.Next(); {
		if f := it.Field(); !slices.Contains(without, string(f.Name)) {
			b.Value(string(f.Name), f.Value)
		}
	}
	add(&b)
	headers, err := b.Table()
	p.Headers, p.Flags = headers, p.Flags|message.FlagHeaders
	if headers.IsEmpty() {
		p.Flags &^= message.FlagHeaders
	}
	changed, appendErr := p.AppendTo(nil)
	if err != nil || appendErr != nil { // properties that were parsed can always be encoded
		return unchanged
	}
	return changed
}
