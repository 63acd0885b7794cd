package message_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// marks passes a record through a Screen, and reports whether that has changed it.
func marks(rec record.Record, all bool) bool {
	marked, _ := (&message.Screen{MarksAll: all}).Pass(&rec)
	return marked
}

// copyOf returns what the broker stores of a Kafka program's copy of a record, in which pairs of
// names and values replace the values of its headers.
func copyOf(t testing.TB, rec record.Record, changed ...string) record.Record {
	t.Helper()
	headers := headersOf(rec)
	for pair := range slices.Chunk(changed, 2) {
		headers[slices.IndexFunc(headers, func(h record.RecordHeader) bool { return string(h.Key) == pair[0] })].Value = []byte(pair[1])
	}
	rec = remade(t, rec, headers)
	marks(rec, false)
	return rec
}

func withFields(t *testing.T, p message.Properties, fields ...mappingcases.Field) *message.Published {
	p.Flags, p.Headers = p.Flags|message.FlagHeaders, mappingcases.Table(fields...)
	return published(t, mappingcases.AMQP{RoutingKey: mappingcases.Topic, Properties: p, Body: "x"})
}

// withKeyOf returns a message with a header for its record's key, unless it has one.
func withKeyOf(t *testing.T, m *message.Published, rec record.Record) *message.Published {
	var p message.Properties
	if err := p.Parse(m.Properties); err != nil {
		t.Fatal(err)
	}
	var fields []mappingcases.Field
	for it := p.Headers.Fields(); it.Next(); {
		if field := it.Field(); string(field.Name) != message.HeaderRecordKey {
			fields = append(fields, f(string(field.Name), mappingcases.Raw(field.Value.Encoded())))
		} else if !field.Value.IsVoid() {
			return m
		}
	}
	if rec.Key == nil {
		return m
	}
	var key any = rec.Key
	if utf8.Valid(rec.Key) {
		key = string(rec.Key)
	}
	keyed := *m
	keyed.Properties = withFields(t, p, append(fields, f(message.HeaderRecordKey, key))...).Properties
	return &keyed
}

func TestAMirrorKeepsEveryMessageAndHidesNone(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for i := 0; i < 2000 && !t.Failed(); i++ {
		p := published(t, randomAMQP(rng))
		if i%3 == 0 {
			p.Exchange = []byte(message.TopicExchange)
		}
		c := message.Converter{TextHeaders: i%2 == 0}
		rec, _ := publish(t, &c, p, 1)
		if i%5 == 0 {
			b := record.NewBuilder()
			if err := c.AppendMoved(b, rec, 1, message.Moved{Failed: 3}); err != nil {
				t.Fatal(err)
			}
			rec, _ = only(t, b)
		}
		rec = copyOf(t, rec)
		d, _ := asAMQP(t, rec)
		sameMessage(t, &d, withKeyOf(t, p, rec))
		var got, want message.MQTT
		c.ToMQTT(remade(t, rec, nil), "t", new(message.Arena), &want)
		if !c.ToMQTT(rec, "t", new(message.Arena), &got) || !bytes.Equal(got.Topic, want.Topic) {
			t.Errorf("%q comes to MQTT as %q, want %q", spelled(rec), got.Topic, want.Topic)
		}
		if _, moved := message.MovedOf(rec); moved || marks(rec, false) {
			t.Errorf("%q has counters (%v), or is marked twice", spelled(rec), moved)
		}
	}
}

func TestAnEnvelopeThatDecidesNothingIsMarkedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	rec := stored(t, withFields(t, message.Properties{}, f("count", int32(3))))
	if marks(rec, false) || message.IsFromKafka(rec) || !marks(rec, true) || !message.IsFromKafka(rec) {
		t.Errorf("got %q", spelled(rec))
	}
}

func TestAChangedHeaderWinsOverAMatchingEnvelope(t *testing.T) {
	t.Parallel()
	job := stored(t, withFields(t, message.Properties{Flags: message.FlagPriority, Priority: 5},
		f("x-priority", "1"), f("x-message-ttl", "never")))
	if own, copied := urgency(t, job), urgency(t, copyOf(t, job, "x-priority", "9", "x-message-ttl", "300")); own != "5 " || copied != "9 300" {
		t.Errorf("the message has %q, and its copy %q", own, copied)
	}
	job = stored(t, withFields(t, message.Properties{}, f("steps", mappingcases.Array{"a"}), f("kept", mappingcases.Array{"b"})))
	d, _ := asAMQP(t, copyOf(t, job, "steps", `["a","z"]`))
	sameMessage(t, &d, withFields(t, message.Properties{}, f("steps", `["a","z"]`), f("kept", mappingcases.Array{"b"})))
}

func TestSectionsCountOnlyWhileTheyAgreeWithTheAnnotations(t *testing.T) {
	t.Parallel()
	rec := stored(t, published10(t, encoded10(t, rich10())))
	var letter message.Published
	death := &message.Death{RoutingKey: []byte("dead"), Annotations: mappingcases.Table(f("x-opt-kind", "other"))}
	if err := new(message.LetterWriter).Write(rec, 1, death, &letter); err != nil {
		t.Fatal(err)
	}
	for _, rec := range []record.Record{rec, stored(t, &letter)} {
		if !bytes.Equal(payloadOf(t, copyOf(t, rec), here), payloadOf(t, rec, here)) {
			t.Errorf("the mirror of %q differs", spelled(rec))
		}
	}
	changed := copyOf(t, rec, "x-opt-kind", "6")
	if err := new(message.LetterWriter).Write(changed, 1, &message.Death{}, &letter); err != nil {
		t.Fatal(err)
	}
	for _, rec := range []record.Record{changed, stored(t, &letter)} {
		if kind := received10(t, rec, here).Annotations["x-opt-kind"]; kind != int8(6) {
			t.Errorf("%q comes with the kind %v", spelled(rec), kind)
		}
	}
}

func TestACopiedMQTTHeaderKeepsOnlyProperties(t *testing.T) {
	t.Parallel()
	for _, text := range []bool{false, true} {
		c, b := message.Converter{TextHeaders: text}, record.NewBuilder()
		if err := c.AppendMQTT(b, 1, &message.MQTT{
			Topic: []byte("t/a"), QoS: 1, UTF8: true, Retain: true, Publisher: 7, Expires: true, Expiry: 60,
			User: []record.RecordHeader{{Key: []byte(message.HeaderTTL), Value: []byte("none")}},
		}); err != nil {
			t.Fatal(err)
		}
		rec, _ := only(t, b)
		for ttl, want := range map[string]string{"none": "1 true false 0 60", "2000": "1 true false 0 2"} {
			var m message.MQTT
			c.ToMQTT(copyOf(t, rec, message.HeaderTTL, ttl), "t", new(message.Arena), &m)
			if got := fmt.Sprint(m.QoS, m.UTF8, m.Retain, m.Publisher, m.Expiry); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}

func TestOnlyAPublisherChoosesTheKeysOfADeadLetter(t *testing.T) {
	t.Parallel()
	p := withFields(t, message.Properties{}, f("CC", mappingcases.Array{"payroll"}))
	p.Exchange, p.RoutingKey, p.Blind = []byte("shop"), []byte("new"), message.BlindKeys("\x05audit")
	job, b := stored(t, p), record.NewBuilder()
	if err := new(message.Converter).AppendMQTT(b, 1, &message.MQTT{Topic: []byte("a/b"), Routed: message.RoutedByKey}); err != nil {
		t.Fatal(err)
	}
	reading, _ := only(t, b)
	plain := mappingcases.Topic + " false false"
	for name, k := range map[string]struct {
		rec  record.Record
		want string
	}{
		"AMQP": {job, "new true true"}, "a copy from AMQP": {copyOf(t, job), plain},
		"MQTT": {reading, "a.b false false"}, "a copy from MQTT": {copyOf(t, reading), plain},
		"repeated headers": {remade(t, job, nil, "CC", "a", "CC", "b", "BCC", "c", "BCC", "d"), plain},
	} {
		var letter message.Published
		var props message.Properties
		if new(message.LetterWriter).Write(k.rec, 1, &message.Death{Origin: here}, &letter) != nil || props.Parse(letter.Properties) != nil {
			t.Fatalf("%s: no dead letter", name)
		}
		_, cc := props.Headers.Get("CC")
		_, bcc := props.Headers.Get("BCC")
		kept, err := new(message.Converter).Again(k.rec, 1, here)
		if got := fmt.Sprintf("%s %v %v", letter.RoutingKey, cc, bcc); got != k.want || err != nil || !bytes.Equal(kept.RoutingKey, letter.RoutingKey) {
			t.Errorf("%s: the letter has %s, want %s; it is kept with %q: %v", name, got, k.want, kept.RoutingKey, err)
		}
	}
}

// keysOf spells the key that each way out of a topic gives a record.
func keysOf(t *testing.T, rec record.Record) string {
	t.Helper()
	var c message.Converter
	var letter message.Published
	kept, err := new(message.Converter).Again(rec, 1, here)
	if err != nil || new(message.LetterWriter).Write(rec, 1, &message.Death{Origin: here}, &letter) != nil {
		t.Fatalf("%q cannot be stored again", spelled(rec))
	}
	routed := func(withKey bool) []byte {
		p := c.ToPublished(rec, 1, withKey)
		p.Exchange, p.RoutingKey = []byte("shop"), []byte("route")
		return stored(t, &p).Key
	}
	answer := new(message.Converter).ToAnswer(rec, 1, false, false)
	_, p := asAMQP(t, rec)
	header, _ := p.Headers.Get(message.HeaderRecordKey)
	shown, _ := header.Bytes()
	return fmt.Sprintf("0-9-1 %q, 1.0 %q, routed %q, routed by it %q, answer to MQTT %q, dead %q, kept %q",
		shown, received10(t, rec, here).Annotations[message.HeaderRecordKey], routed(true), routed(false),
		stored(t, &answer).Key, stored(t, &letter).Key, stored(t, &kept).Key)
}

func TestAProducersKeyCountsAsItDoesWithoutTheEnvelope(t *testing.T) {
	t.Parallel()
	toExchange := withFields(t, message.Properties{}, f("count", int32(3)))
	toExchange.Exchange = []byte("shop")
	for name, p := range map[string]*message.Published{
		"no properties":  plain(),
		"headers":        withFields(t, message.Properties{}, f("count", int32(3))),
		"an exchange":    toExchange,
		"a key":          withFields(t, message.Properties{}, f(message.HeaderRecordKey, "bob")),
		"a numeric key":  withFields(t, message.Properties{}, f(message.HeaderRecordKey, int32(3))),
		"a void key":     withFields(t, message.Properties{}, f(message.HeaderRecordKey, nil)),
		"1.0's sections": published10(t, encoded10(t, rich10())),
	} {
		for _, key := range []string{"ann", "007", ""} {
			for _, text := range []bool{false, true} {
				rec, _ := publish(t, &message.Converter{TextHeaders: text}, p, 1)
				rec.Key = []byte(key)
				if got, want := keysOf(t, copyOf(t, rec)), keysOf(t, remade(t, rec, nil)); got != want {
					t.Errorf("from a message with %s:\n got %s\nwant %s", name, got, want)
				}
			}
		}
	}
}

func TestAnMQTTExpirySurvivesWhenItsRecordIsStoredAgain(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		expiry uint32
		added  []string
		want   int64
	}{{3, nil, 3000}, {0, nil, 0}, {1<<32 - 1, nil, message.TTLMax}, {3, []string{message.HeaderTTL, "70"}, 70}} {
		b := record.NewBuilder()
		if err := new(message.Converter).AppendMQTT(b, 1, &message.MQTT{Topic: []byte("t/a"), Expires: true, Expiry: k.expiry}); err != nil {
			t.Fatal(err)
		}
		rec, _ := only(t, b)
		rec = copyOf(t, remade(t, rec, headersOf(rec), k.added...))
		kept, err := new(message.Converter).Again(rec, 1, here)
		if err != nil {
			t.Fatal(err)
		}
		for way, p := range map[string]message.Published{
			"routed": new(message.Converter).ToPublished(rec, 1, true), "kept": kept,
			"as an answer": new(message.Converter).ToAnswer(rec, 1, true, false),
		} {
			if ms, ok := message.ExpirationOf(stored(t, &p)); !ok || ms != k.want {
				t.Errorf("%s, %q expires after %d ms (%v), want %d", way, spelled(rec), ms, ok, k.want)
			}
		}
	}
}
