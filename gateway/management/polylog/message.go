package polylog

import (
	"cmp"
	"math"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/stream"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// KeyedMessage is a record as an AMQP consumer would get it, with its Kafka key.
type KeyedMessage struct {
	Message
	Key         *string  `json:"key"`
	KeyEncoding string   `json:"key_encoding,omitempty"`
	Decoded     *Decoded `json:"decoded,omitempty"`
	KeyDecoded  *Decoded `json:"key_decoded,omitempty"`
}

func (c *call) describeMessage(page *messagePage, t *topic.Topic, m *stream.Message) (shown KeyedMessage, err error) {
	shown.Message, err = page.Describe(m.Record, m.Timestamp, message.Origin{Topic: t.Name, Partition: m.Partition, Offset: m.Offset})
	shown.KeyDecoded, shown.Decoded = c.decode(page, t, m.Record)
	if m.Record.Key != nil {
		shown.Key = new("")
		*shown.Key, shown.KeyEncoding = page.beginning(m.Record.Key)
	}
	return shown, err
}

// Found is a message with its state in the queue.
type Found struct {
	KeyedMessage
	State    queue.State           `json:"state"`
	Holder   string                `json:"holder,omitempty"`
	Due      int64                 `json:"due_ms,omitempty"`
	Returns  uint32                `json:"returns,omitempty"`
	Failures uint32                `json:"failures,omitempty"`
	Death    *message.DeathSummary `json:"death,omitempty"`
	Waited   bool                  `json:"waited,omitempty"` // the death was only the end of a delay
}

// browser reads the messages of one topic during one call.
type browser struct {
	*call
	topic     *topic.Topic
	readable  []logstore.Range
	layouts   []queue.Layout
	converter message.Converter
}

func (c *call) browse(t *topic.Topic) (b *browser, err error) {
	b = &browser{call: c, topic: t}
	if b.readable, err = stream.Readable(c.Store, t); err == nil {
		b.layouts, err = c.Queues.Layouts(c.Ctx, t)
	}
	return b, err
}

// deathOf returns where and why a message was dead-lettered or became undelivered, or nil.
func deathOf(converter *message.Converter, t *topic.Topic, m *stream.Message) *message.DeathSummary {
	if t.Undelivered {
		u := message.UndeliveredOf(m.Record)
		return &message.DeathSummary{Queue: u.From, Reason: u.Reason, Count: 1, Time: m.Timestamp}
	}
	var deadLetter message.Delivered
	if converter.ToAMQP(m.Record, m.Timestamp, message.Origin{}, &deadLetter) == nil {
		if death, ok := message.LastDeath(&deadLetter); ok {
			return &death
		}
	}
	return nil
}

func (b *browser) describe(page *messagePage, m *stream.Message) (*Found, error) {
	shown, err := b.describeMessage(page, b.topic, m)
	run := b.layouts[m.Partition].At(m.Offset)
	death := deathOf(&b.converter, b.topic, m)
	return &Found{
		KeyedMessage: shown, State: run.State, Holder: run.Holder, Returns: run.Acquired, Failures: run.Failed,
		Death: death, Waited: b.Queues.HasOnlyWaited(b.topic, death),
	}, err
}

// addRetries adds the due time to messages that wait for a retry, unless they have become due
// meanwhile.
func (b *browser) addRetries(all ...*Found) error {
	delayed := map[queue.Position]*Found{}
	for _, f := range all {
		if f.State == queue.StateDelayed {
			delayed[queue.Position{Partition: int(f.Partition), Offset: f.Offset}] = f
		}
	}
	if len(delayed) == 0 {
		return nil
	}
	return b.Queues.EachRetry(b.topic, func(r queue.Retry) bool {
		if f := delayed[r.Position]; f != nil {
			f.Due, f.Returns, f.Failures = r.Due, r.Acquired, r.Failed
			delete(delayed, r.Position)
		}
		return len(delayed) > 0
	})
}

// Viewed is one message as each protocol sees it. The key and the body are the same in all
// protocols.
type Viewed struct {
	*Found
	Kafka KafkaView      `json:"kafka"`
	MQTT  map[string]any `json:"mqtt"` // nil if subscribers do not get the record

	Readers []*ReaderState `json:"readers"`
}

// KafkaView is a record as a Kafka consumer gets it.
type KafkaView struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	Offset    int64         `json:"offset"`
	Timestamp int64         `json:"timestamp_ms"`
	Headers   []KafkaHeader `json:"headers"`
	Tombstone bool          `json:"tombstone"`
}

type KafkaHeader struct {
	Key           string  `json:"key"`
	Value         *string `json:"value"`
	ValueEncoding string  `json:"value_encoding,omitempty"`
}

func showMessage(p *httpcall.Parameters) topicAction {
	part, offset := int(p.Number("partition", 0, math.MaxInt32, 0)), p.Number("offset", 0, math.MaxInt64-1, 0)
	page := newPage(1, readBytes(p, 64<<10))
	return func(c *call, t *topic.Topic) (any, error) {
		b, err := c.browse(t)
		if err := cmp.Or(err, checkPartition(t, part)); err != nil {
			return nil, err
		}
		var v Viewed
		var undescribed error
		var moved uint32
		within := logstore.Range{From: offset, To: min(offset+1, b.readable[part].To)}
		_, err = stream.Scan(c.Ctx, c.Store, t, part, within, func(m *stream.Message) bool {
			v.Found, undescribed = b.describe(page, m)
			v.Kafka, v.MQTT, moved = kafkaView(t, m), b.mqttView(m), movedReturns(m)
			return false
		})
		if err := cmp.Or(err, undescribed); err != nil {
			return nil, err
		}
		if v.Found == nil {
			return nil, httpcall.Refuse(http.StatusNotFound, "'%s' has no message at offset %d of partition %d", t.Name, offset, part)
		}
		readers := readerFinder{call: c, topic: t, layouts: map[string][]queue.Layout{"": b.layouts}}
		all, err := readers.of(t, queue.Position{Partition: part, Offset: offset}, moved)
		readers.finish()
		v.Readers = api.OrEmpty(all)
		return v, cmp.Or(err, b.addRetries(v.Found))
	}
}

func kafkaView(t *topic.Topic, m *stream.Message) KafkaView {
	v := KafkaView{topic.KafkaName(t.Name), m.Partition, m.Offset, m.Timestamp, []KafkaHeader{}, m.Record.Value == nil}
	for it := m.Record.Headers(); it.Next() && len(v.Headers) < headersMax; {
		h := it.Header()
		shown := KafkaHeader{Key: string(h.Key[:min(len(h.Key), headerBytesMax)])}
		if h.Value != nil {
			shown.Value = new("")
			*shown.Value, shown.ValueEncoding = beginning(h.Value, headerBytesMax)
		}
		v.Headers = append(v.Headers, shown)
	}
	return v
}

func (b *browser) mqttView(m *stream.Message) map[string]any {
	var converted message.MQTT
	t := b.topic
	if !session.CanRead(t) || !b.converter.ToMQTT(m.Record, t.Name, new(message.Arena), &converted) {
		return nil
	}
	v := describeMQTT(&converted)
	v["topic"] = string(converted.Topic)
	return v
}
