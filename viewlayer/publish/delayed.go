package publish

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A delayed message is stored in a shard called the inbox. Its record, the envelope, has the due
// time as its timestamp. Package delay releases it. In a route, the inbox appears as a placeholder:
// an internal topic named after the delayed exchange.
//
// For an AMQP message, the envelope's value is the body. Its key holds four short strings (vhost,
// delayed exchange, original exchange, routing key) followed by the properties. These headers are
// optional:
//   - "source" is the ID of the topic whose route.exchange routed the message, and which therefore
//     already has it. It is zero if the headers below are present.
//   - "connection" and "client" identify the AMQP 1.0 sender of a message to an exchange. They may
//     be empty if the message is to be captured.
//   - "routing" has one bit each for Optional, AlsoByName, Captured and message.IgnoreCC.
//
// See split.go for the envelope of a Kafka record.

const inboxKey = "delay/inbox"

var sourceName, connectionName, clientName, routingName = []byte("source"), []byte("connection"), []byte("client"), []byte("routing")

// The bits of the header "routing".
const (
	routingOptional = 1 << iota
	routingAlsoByName
	routingCaptured
	routingIgnoresCC
)

func routingBits(m *message.Published) (bits byte) {
	if m.Optional {
		bits |= routingOptional
	}
	if m.AlsoByName {
		bits |= routingAlsoByName
	}
	return bits
}

// FindInbox returns the shard that takes new delayed messages, if it exists.
func FindInbox(s *logstore.Store) (inbox logstore.Shard, exists bool) {
	raw, exists := s.Get(inboxKey)
	if !exists {
		return 0, false
	}
	inbox, err := logstore.ParseShardValue(raw)
	return inbox, err == nil
}

// CreateInbox returns the inbox, which it creates if needed. The error is the store's.
func CreateInbox(ctx context.Context, s *logstore.Store) (logstore.Shard, error) {
	if inbox, exists := FindInbox(s); exists {
		return inbox, nil
	}
	_, err := s.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.CreateShard(inboxKey)}, Wait: logstore.Relaxed})
	if inbox, exists := FindInbox(s); exists {
		return inbox, nil
	}
	return 0, err
}

// isDelayedExchange reports whether a topic in a route represents a delayed exchange. Routes
// contain no other internal topics.
func isDelayedExchange(t *topic.Topic) bool { return t.Internal }

// addDelayed implements Add for a route that includes delayed exchanges.
func (g *WriteBatch) addDelayed(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	raw := m.Properties
	if m.WithBCC != nil {
		raw = m.WithBCC
	}
	var properties message.Properties
	if err := properties.Parse(raw); err != nil {
		return err
	}
	var queues []*topic.Topic
	for _, t := range to {
		if !isDelayedExchange(t) {
			queues = append(queues, t)
		}
	}
	reserved := (len(to) - len(queues)) * (len(m.Body) + len(raw) + framingMax)
	if reserved > g.capacity() {
		return &FullError{len(m.Body), len(to)}
	}
	g.bytes += reserved
	err := g.Add(queues, m, nowMillis)
	g.bytes -= reserved
	if err != nil {
		return err
	}
	for _, t := range to {
		if isDelayedExchange(t) {
			key := appendShort(appendShort(g.envelope[:0], t.Namespace), t.Name)
			g.envelope = append(appendShort(appendShort(key, m.Exchange), m.RoutingKey), raw...)
			g.AddRecord(t, t.Shards[0], max(nowMillis+properties.Delay(), m.Due), g.envelope, g.valueOf(m), g.envelopeHeaders(m))
			g.capturing.whenDue = false // capture only once, even with several delayed exchanges
		}
	}
	return nil
}

func (g *WriteBatch) envelopeHeaders(m *message.Published) []record.RecordHeader {
	var from message.Sender
	var bits byte
	if m.Sender != nil && len(m.Exchange) > 0 {
		from, bits = *m.Sender, routingBits(m)
	} else if !g.capturing.whenDue && m.Chain&message.IgnoreCC == 0 {
		return g.source
	}
	if m.Chain&message.IgnoreCC != 0 {
		bits |= routingIgnoresCC
	}
	if g.capturing.whenDue {
		bits |= routingCaptured
	}
	headers := []record.RecordHeader{
		{Key: sourceName, Value: make([]byte, len(topic.ID{}))},
		{Key: connectionName, Value: []byte(from.Connection)}, {Key: clientName, Value: []byte(from.Client)},
	}
	if bits != 0 {
		headers = append(headers, record.RecordHeader{Key: routingName, Value: []byte{bits}})
	}
	return headers
}

func appendShort[T string | []byte](dst []byte, s T) []byte {
	return append(append(dst, byte(len(s))), s...)
}

// Envelope is a delayed AMQP message and the exchange that holds it back.
type Envelope struct {
	Namespace, Exchange []byte
	Message             message.Published
	Source              topic.ID // the ID of a topic that must not get the message; zero if there is none
	Captured            bool     // capture topics get the message when it is due
	IsTooLarge          bool     // not stored: the due message has queues, but too many for its size
}

// OpenEnvelope decodes the envelope of an AMQP message. The result shares the record's memory.
func OpenEnvelope(rec record.Record) (Envelope, error) {
	var names [4][]byte
	rest := rec.Key
	for i := range names {
		if len(rest) == 0 || len(rest) <= int(rest[0]) {
			return Envelope{}, errors.New("the envelope of a delayed message is truncated")
		}
		end := 1 + int(rest[0])
		names[i], rest = rest[1:end], rest[end:]
	}
	m := message.Published{Exchange: names[2], RoutingKey: names[3], Properties: rest, Body: rec.Value, Tombstone: rec.Value == nil}
	e := Envelope{Namespace: names[0], Exchange: names[1], Message: m}
	var values [4][]byte
	for i, it := 0, rec.Headers(); i < len(values) && it.Next(); i++ {
		values[i] = it.Header().Value
	}
	copy(e.Source[:], values[0])
	if len(values[1]) > 0 {
		e.Message.Sender = &message.Sender{Connection: string(values[1]), Client: string(values[2])}
	}
	if bits := values[3]; len(bits) > 0 {
		e.Message.Optional, e.Message.AlsoByName = bits[0]&routingOptional != 0, bits[0]&routingAlsoByName != 0
		e.Captured = bits[0]&routingCaptured != 0
		if bits[0]&routingIgnoresCC != 0 {
			e.Message.Chain = message.IgnoreCC
		}
	}
	return e, nil
}

// IsRecordEnvelope reports whether an envelope holds a Kafka record rather than an AMQP message.
func IsRecordEnvelope(rec record.Record) bool {
	it := rec.Headers()
	return it.Next() && len(it.Header().Key) == 0
}

// DelayWatchKey names a key that each delayed Kafka record of the topic removes.
func DelayWatchKey(t *topic.Topic) string { return "used/" + string(t.ID[:]) + "undelayed" }

// WatchDelays returns a condition that holds until a Kafka producer delays a record of the topic.
// Delayed records are not indexed by topic, so no other key shows their arrival.
func WatchDelays(ctx context.Context, s *logstore.Store, t *topic.Topic, unique []byte) (logstore.Condition, error) {
	if _, exists := FindInbox(s); !exists {
		return logstore.KeyAbsent(inboxKey), nil
	}
	put := logstore.Put(DelayWatchKey(t), unique)
	_, err := s.Commit(ctx, logstore.Txn{If: []logstore.Condition{t.Exists()}, Do: []logstore.Op{put}, Wait: logstore.Relaxed, FreesSpace: true})
	return logstore.KeyIs(DelayWatchKey(t), unique), err
}
