package message_test

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

func encoded10(t testing.TB, m *amqp.Message) []byte {
	t.Helper()
	payload, err := m.MarshalBinary()
	if err != nil {
		t.Fatal(err)
	}
	return payload
}

func published10(t testing.TB, payload []byte) *message.Published {
	t.Helper()
	var s message.Sections
	p := &message.Published{Exchange: []byte("shop"), RoutingKey: []byte("new")}
	if err := s.Parse(payload); err != nil {
		t.Fatal(err)
	}
	if err := new(message.AMQP10).ToPublished(&s, p); err != nil {
		t.Fatal(err)
	}
	return p
}

func stored(t testing.TB, p *message.Published) record.Record {
	t.Helper()
	rec, _ := publish(t, &message.Converter{TextHeaders: true}, p, 1000)
	return rec
}

func payloadOf(t testing.TB, rec record.Record, o message.Origin) []byte {
	t.Helper()
	var d message.Delivered10
	if err := new(message.AMQP10).FromRecord(rec, 1234, o, &d); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(d.Head, d.Body, d.Tail)
}

func received10(t testing.TB, rec record.Record, o message.Origin) *amqp.Message {
	t.Helper()
	var m amqp.Message
	if err := m.UnmarshalBinary(payloadOf(t, rec, o)); err != nil {
		t.Fatal(err)
	}
	return &m
}

// bare returns a message without the sections that a broker may change.
func bare(payload []byte) []byte {
	for len(payload) > 0 {
		v, rest, _ := amqptype.Parse(payload)
		if code, _ := v.Code(nil); code > 0x72 {
			break
		}
		payload = rest
	}
	return payload
}

func rich10() *amqp.Message {
	return &amqp.Message{
		Header:      &amqp.MessageHeader{Durable: true, Priority: 7, TTL: time.Minute},
		Annotations: amqp.Annotations{"x-opt-kind": int8(5), "x-cc": []any{"audit"}},
		Properties: &amqp.MessageProperties{
			MessageID: amqp.UUID{0: 0xab, 15: 1}, CorrelationID: uint64(7), UserID: []byte("ann"), Subject: new("tea"),
			ReplyTo: new("/queues/a%20b"), ContentType: new("text/plain"), CreationTime: new(time.UnixMilli(5001)), GroupID: new("north"),
		},
		ApplicationProperties: map[string]any{"count": uint16(3), "shop": "east", "BCC": "no key", "_amqp1": []byte("mine")},
		Value:                 "grün",
		Footer:                amqp.Annotations{"x-sum": int64(1)},
	}
}

func TestAMQP10KeepsItsBytesAndOthersGetTheBodyUnframed(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 300)
	for name, k := range map[string]struct{ payload, value string }{
		"rich":        {string(encoded10(t, rich10())), "grün"},
		"data":        {"\x00\x53\x75\xa0\x03tea", "tea"},
		"empty data":  {"\x00\x53\x75\xa0\x00", ""},
		"wide data":   {"\x00\x53\x75\xb0\x00\x00\x00\x03tea", "tea"},
		"long data":   {string(encoded10(t, amqp.NewMessage([]byte(long)))), long},
		"three parts": {string(encoded10(t, &amqp.Message{Data: [][]byte{[]byte("a"), []byte(long), {}}})), "a" + long},
		"wide string": {"\x00\x53\x77\xb1\x00\x00\x00\x03tea", "tea"},
		"binary":      {"\x00\x53\x77\xa0\x01\xff", "\xff"},
		"null":        {"\x00\x53\x77\x40", ""},
		"no body":     {"\x00\x53\x73\x45", ""},
		"number":      {"\x00\x53\x77\x54\x07", "\x00\x53\x77\x54\x07"},
		"described":   {"\x00\x53\x77\x00\x53\x01\xa1\x01a", "\x00\x53\x77\x00\x53\x01\xa1\x01a"},
		"sequences":   {"\x00\x53\x76\x45\x00\x53\x76\x45", "\x00\x53\x76\x45\x00\x53\x76\x45"},
	} {
		payload := []byte(k.payload)
		rec := stored(t, published10(t, payload))
		if string(rec.Value) != k.value || string(payload) != k.payload {
			t.Errorf("%s: the value is %q, and the payload has become %q", name, rec.Value, payload)
		}
		var letter message.Published
		if err := new(message.LetterWriter).Write(rec, 1000, &message.Death{Origin: message.Origin{Topic: "q"}}, &letter); err != nil {
			t.Fatal(err)
		}
		for _, rec := range []record.Record{rec, stored(t, &letter)} {
			if got := bare(payloadOf(t, rec, message.Origin{})); !bytes.Equal(got, bare(payload)) {
				t.Errorf("%s: got %q, want %q", name, got, bare(payload))
			}
		}
	}
}

func TestAMQP10ReachesTheOtherProtocols(t *testing.T) {
	t.Parallel()
	rec := stored(t, published10(t, encoded10(t, rich10())))
	var c message.Converter
	var d message.Delivered
	var props message.Properties
	if err := c.ToAMQP(rec, 1000, message.Origin{}, &d); err != nil || props.Parse(d.Properties) != nil {
		t.Fatal(err)
	}
	got, _ := json.Marshal(props.Describe())
	const want = `{"app_id":"north","content_type":"text/plain","correlation_id":"7","delivery_mode":2,"expiration":"60000",` +
		`"headers":{"CC":["audit"],"count":3,"shop":"east","x-opt-kind":5,"x-record-key":"north"},` +
		`"message_id":"urn:uuid:ab000000-0000-0000-0000-000000000001","priority":7,"reply_to":"a b","timestamp":5,"user_id":"ann"}`
	if string(got) != want || string(rec.Key) != "north" {
		t.Errorf("0-9-1 gets %s, and the key is %q", got, rec.Key)
	}
	var m message.MQTT
	c.ToMQTT(rec, "q", new(message.Arena), &m)
	if string(m.Payload) != "grün" || len(m.User) == 0 ||
		slices.ContainsFunc(m.User, func(h record.RecordHeader) bool { return h.Key[0] == '_' }) {
		t.Errorf("MQTT gets %q with %q", m.Payload, m.User)
	}
}

func TestOtherProtocolsReachAMQP10(t *testing.T) {
	t.Parallel()
	properties, _ := (&message.Properties{
		Flags:        message.FlagDeliveryMode | message.FlagHeaders | message.FlagMessageID | message.FlagReplyTo | message.FlagType | message.FlagAppID,
		DeliveryMode: 2, MessageID: []byte("urn:uuid:ab000000-0000-0000-0000-000000000001"), ReplyTo: []byte("a/b"), Type: []byte("order"),
		AppID: []byte("shop"), Headers: mappingcases.Table(f("n", int32(1)), f("list", mappingcases.Array{"a"}), f("x-tag", "b")),
	}).AppendTo(nil)
	rec := stored(t, &message.Published{RoutingKey: []byte("q"), Properties: properties, Body: []byte("tea")})
	m := received10(t, rec, message.Origin{Topic: "q", Acquired: 2, Failed: 1, Counted: true})
	want := &amqp.Message{
		Header:                &amqp.MessageHeader{Durable: true, Priority: 4, DeliveryCount: 1},
		Annotations:           amqp.Annotations{"x-basic-type": "order", "x-tag": "b", "x-exchange": "", "x-routing-key": "q", "x-acquired-count": int64(2)},
		Properties:            &amqp.MessageProperties{MessageID: amqp.UUID{0: 0xab, 15: 1}, ReplyTo: new("/queues/a%2Fb"), GroupID: new("shop")},
		ApplicationProperties: map[string]any{"n": int32(1), "list": `["a"]`},
		Data:                  [][]byte{[]byte("tea")},
	}
	if !reflect.DeepEqual(m, want) {
		t.Errorf("from 0-9-1: %+v, %+v, %+v", m, m.Header, m.Properties)
	}

	kafka := kafkaRecord("shop=north", "type=amqp-1.0")
	kafka.Key = []byte("ann")
	rec, _ = produce(t, kafka)
	m = received10(t, rec, message.Origin{Topic: "q", Offset: 9, Retained: true, Streamed: true})
	if !m.Header.Durable || !m.Header.FirstAcquirer || *m.Properties.GroupID != "ann" || m.Properties.CreationTime.UnixMilli() != 1234 ||
		m.Annotations["x-stream-offset"] != int64(9) || m.ApplicationProperties["shop"] != "north" || string(m.GetData()) != "data" {
		t.Errorf("from Kafka: %+v, %+v, %+v", m, m.Header, m.Properties)
	}
}

func TestDeadLetterTellsAMQP10ItsHistory(t *testing.T) {
	t.Parallel()
	var letter message.Published
	death := &message.Death{Origin: message.Origin{Topic: "q"}, Reason: message.Expired, Time: 9000, Exchange: []byte("dlx")}
	if err := new(message.LetterWriter).Write(stored(t, published10(t, encoded10(t, rich10()))), 1000, death, &letter); err != nil {
		t.Fatal(err)
	}
	var s message.Sections
	if err := s.Parse(payloadOf(t, stored(t, &letter), message.Origin{})); err != nil {
		t.Fatal(err)
	}
	annotations, _ := message.TableOf(s.MessageAnnotations)
	got, _ := json.Marshal(annotations.Describe())
	const want = `{"x-cc":["audit"],"x-exchange":"dlx","x-first-death-exchange":"shop","x-first-death-queue":"q","x-first-death-reason":"expired",` +
		`"x-last-death-exchange":"shop","x-last-death-queue":"q","x-last-death-reason":"expired",` +
		`"x-opt-deaths":[{"ttl":60000,"queue":"q","reason":"expired","count":1,"first-time":"1970-01-01T00:00:09Z",` +
		`"last-time":"1970-01-01T00:00:09Z","exchange":"shop","routing-keys":["new","audit"]}],"x-opt-kind":5,"x-routing-key":"new"}`
	if string(got) != want || annotations.Len() != 11 {
		t.Errorf("the %d annotations are %s", annotations.Len(), got)
	}
	if h := received10(t, stored(t, &letter), message.Origin{}).Header; h.TTL != 0 || h.FirstAcquirer || h.Priority != 7 {
		t.Errorf("the header is %+v", h)
	}
}

func TestAnnotationsOfAConsumerReplaceThePublishers(t *testing.T) {
	t.Parallel()
	var letter message.Published
	death := &message.Death{Annotations: mappingcases.Table(f("x-opt-kind", "other"), f("x-why", "cold"))}
	if err := new(message.LetterWriter).Write(stored(t, published10(t, encoded10(t, rich10()))), 1000, death, &letter); err != nil {
		t.Fatal(err)
	}
	payload := payloadOf(t, stored(t, &letter), message.Origin{})
	m := received10(t, stored(t, &letter), message.Origin{})
	if a := m.Annotations; a["x-opt-kind"] != "other" || a["x-why"] != "cold" || bytes.Count(payload, []byte("x-opt-kind")) != 1 || m.Value != "grün" {
		t.Errorf("the annotations are %v, and the value is %v", a, m.Value)
	}
}

func TestSectionsOfAnotherMessageAreIgnored(t *testing.T) {
	t.Parallel()
	genuine := func() *message.Published { return published10(t, encoded10(t, rich10())) }
	replaced := func(old, with string) record.Record {
		p := genuine()
		p.Properties = bytes.Replace(p.Properties, []byte(old), []byte(with), 1)
		return stored(t, p)
	}
	sent, otherBody := genuine(), genuine()
	sent.Properties, otherBody.Body = message.WithoutSections(sent.Properties), []byte("gr\xff\xffn")
	var copied mappingcases.Record
	for _, h := range headersOf(stored(t, genuine()))[1:] {
		copied.Headers = append(copied.Headers, mappingcases.Header{Key: string(h.Key), Value: h.Value})
	}
	copied.Value = []byte("grün")
	produced, _ := produce(t, copied)
	for name, rec := range map[string]record.Record{
		"sent by 0-9-1": stored(t, sent), "sent by Kafka": produced, "another body": stored(t, otherBody),
		"another user": replaced("\x03ann", "\x03bob"), "another header": replaced("east", "west"),
	} {
		if m := received10(t, rec, message.Origin{}); m.Properties.Subject != nil || string(m.Properties.UserID) == "ann" && name == "another user" {
			t.Errorf("%s: the consumer gets %+v", name, m.Properties)
		}
	}
	if m := received10(t, replaced("none", "none"), message.Origin{}); m.Properties.Subject == nil {
		t.Error("the genuine message has lost its subject")
	}
}

var malformed10 = map[string]string{
	"no section":          "\xa1\x01a",
	"two values":          "\x00\x53\x77\x40\x00\x53\x77\x40",
	"data and a value":    "\x00\x53\x75\xa0\x00\x00\x53\x77\x40",
	"data apart":          "\x00\x53\x75\xa0\x00\x00\x53\x73\x45\x00\x53\x75\xa0\x00",
	"text as data":        "\x00\x53\x75\xa1\x00",
	"a number as user":    "\x00\x53\x73\xc0\x03\x02\x40\x43",
	"a null as a name":    "\x00\x53\x74\xc1\x03\x02\x40\x40",
	"a huge priority":     "\x00\x53\x70\xc0\x05\x02\x40\x60\x01\x00",
	"nulls without end":   strings.Repeat("\x00\x53\x76\xc0\x0b\x01\xf0\x00\x00\x00\x05\x00\x00\x10\x00\x40", 2),
	"half of the content": "\x00\x53\x75\xa0\x02a",
}

func TestMalformedAndHugeSectionsAreRefused(t *testing.T) {
	t.Parallel()
	var s message.Sections
	for name, payload := range malformed10 {
		if s.Parse([]byte(payload)) == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	for _, m := range []*amqp.Message{
		{ApplicationProperties: map[string]any{"a": make([]byte, 200<<10)}}, {Data: make([][]byte, 200<<10)},
	} {
		if err := s.Parse(encoded10(t, m)); err != nil || new(message.AMQP10).ToPublished(&s, new(message.Published)) == nil {
			t.Errorf("huge sections were accepted, or not parsed: %v", err)
		}
	}
}

func TestAMQP10AllocatesNothing(t *testing.T) {
	payload := encoded10(t, rich10())
	rec := stored(t, published10(t, payload))
	var c message.AMQP10
	var s message.Sections
	var p message.Published
	var d message.Delivered10
	if n := testing.AllocsPerRun(20, func() {
		if s.Parse(payload) != nil || c.ToPublished(&s, &p) != nil || c.FromRecord(rec, 0, message.Origin{}, &d) != nil {
			t.Fatal("the message was refused")
		}
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzAMQP10(f *testing.F) {
	f.Add(encoded10(f, rich10()))
	f.Add(encoded10(f, &amqp.Message{Data: [][]byte{{1}, {2}}, Annotations: amqp.Annotations{"x-a": map[string]any{"b": []int64{1}}}}))
	for _, payload := range malformed10 {
		f.Add([]byte(payload))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		var s, again message.Sections
		var p message.Published
		if s.Parse(payload) != nil || new(message.AMQP10).ToPublished(&s, &p) != nil {
			return
		}
		if err := again.Parse(payloadOf(t, stored(t, &p), message.Origin{})); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(again.Subject, s.Subject) || !bytes.Equal(again.Value.AppendTo(nil), s.Value.AppendTo(nil)) {
			t.Fatalf("%x has changed", payload)
		}
		p.Properties = message.WithoutSections(p.Properties)
		if err := again.Parse(payloadOf(t, stored(t, &p), message.Origin{})); err != nil {
			t.Fatalf("as a message of 0-9-1: %v", err)
		}
	})
}

func BenchmarkAMQP10(b *testing.B) {
	payload := encoded10(b, rich10())
	rec := stored(b, published10(b, payload))
	var c message.AMQP10
	var s message.Sections
	var p message.Published
	var d message.Delivered10
	for b.Loop() {
		if s.Parse(payload) != nil || c.ToPublished(&s, &p) != nil || c.FromRecord(rec, 0, message.Origin{}, &d) != nil {
			b.Fatal("the message was refused")
		}
	}
}
