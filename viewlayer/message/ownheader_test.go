package message_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

// spelled writes a record's key and headers as text.
func spelled(rec record.Record) string { return fmt.Sprintf("%s %s", rec.Key, headersOf(rec)) }

// TestBothVersionsOfTheBrokersHeaders holds what lies on disks to bytes written by hand.
func TestBothVersionsOfTheBrokersHeaders(t *testing.T) {
	t.Parallel()
	text := func(layout string) string { return base64.RawURLEncoding.EncodeToString([]byte(layout)) }
	expiring := []byte("\x19\x00\x02\x07\x03500") // persistent, priority 7, expiration 500
	for _, k := range []struct {
		in       message.Published
		old, new string
	}{
		{message.Published{Properties: []byte{0, 0}}, " [{_amqp \x14}]", " [{_amqp JA}]"},
		{message.Published{Properties: []byte{0x10, 0, 2}}, " [{_amqp \x10\x10\x00\x02}]", " [{_amqp IBAAAg}]"},
		{
			message.Published{Exchange: []byte("ex"), RoutingKey: []byte("r"), Properties: expiring},
			"r [{_amqp \x11\x02ex\x19\x00\x02\x07\x03500}]", "r [{_amqp " + text("\x21\x02ex\x19\x00\x02\x07\x03500") + "}]",
		},
		{
			message.Published{Exchange: []byte("ex"), RoutingKey: []byte("r"), Properties: expiring, Key: []byte("k"), KeyChosen: true},
			"k [{_amqp \x13\x02ex\x01r\x19\x00\x02\x07\x03500}]",
			"k [{_amqp " + text("\x31\x19\x00\x02\x07\x03500") + "} {x-exchange ex} {x-routing-key r}]",
		},
		{
			message.Published{Exchange: []byte("ex"), RoutingKey: []byte("\xff"), Properties: expiring, KeyChosen: true},
			" [{_amqp \x13\x02ex\x01\xff\x19\x00\x02\x07\x03500}]",
			" [{_amqp " + text("\x33\x02ex\x01\xff\x19\x00\x02\x07\x03500") + "} {x-exchange ex} {x-routing-key \ufffd}]",
		},
	} {
		if k.in.RoutingKey == nil {
			k.in.RoutingKey = []byte(here.Topic)
		}
		for want, c := range map[string]*message.Converter{k.old: {}, k.new: {TextHeaders: true}} {
			rec, ts := publish(t, c, &k.in, 1)
			if got := spelled(rec); got != want {
				t.Errorf("stored as %q, want %q", got, want)
			}
			var d message.Delivered
			if err := (&message.Converter{TextHeaders: !c.TextHeaders}).ToAMQP(rec, ts, here, &d); err != nil {
				t.Fatal(err)
			}
			sameMessage(t, &d, &k.in)
			ms, expires := message.ExpirationOf(rec)
			if has := len(k.in.Exchange) > 0; expires != has || message.IsUnmarked(&rec) == has || has && (ms != 500 || message.PriorityOf(rec) != 7) {
				t.Errorf("%q has the expiration %d and the priority %d", want, ms, message.PriorityOf(rec))
			}
		}
	}
	in := message.MQTT{Topic: []byte("t/a"), QoS: 1, Retain: true, Expires: true, Expiry: 3600, Publisher: 255, ContentType: []byte("c")}
	mark := message.Moved{First: 128, Acquired: 2, Failed: 1}
	for want, c := range map[string]*message.Converter{
		"t/a [{_moved \x01\x80\x01\x02\x01} {_mqtt \x15\x19\x90\x1c\xff\x01} {content-type c}]":                                 {},
		"t/a [{_moved " + text("\x02\x80\x01\x02\x01") + "} {_mqtt " + text("\x25\x19\x90\x1c\xff\x01") + "} {content-type c}]": {TextHeaders: true},
	} {
		first, second := record.NewBuilder(), record.NewBuilder()
		if err := c.AppendMQTT(first, 1, &in); err != nil {
			t.Fatal(err)
		}
		rec, ts := only(t, first)
		var out message.MQTT
		if !c.ToMQTT(rec, "t", new(message.Arena), &out) || fmt.Sprint(out) != fmt.Sprint(in) {
			t.Errorf("%q is read as %+v", spelled(rec), out)
		}
		if err := c.AppendMoved(second, rec, ts, mark); err != nil {
			t.Fatal(err)
		}
		rec, _ = only(t, second)
		if got, _ := message.MovedOf(rec); spelled(rec) != want || got != mark {
			t.Errorf("stored as %q with the mark %+v, want %q", spelled(rec), got, want)
		}
	}
}

func TestTextHeadersOfTheMappingCases(t *testing.T) {
	t.Parallel()
	c := message.Converter{TextHeaders: true}
	for _, k := range mappingcases.FromAMQP() {
		t.Run(k.Name, func(t *testing.T) {
			rec, ts := publish(t, &c, published(t, k.In), mappingcases.Time)
			k.Kafka.Headers = slices.Concat(k.Kafka.Headers, k.Address)
			sameRecord(t, rec, ts, k.Kafka, true)
		})
	}
}

// TestTheBrokerAddsOnlyText publishes random messages with random keys, and their dead letters.
func TestTheBrokerAddsOnlyText(t *testing.T) {
	t.Parallel()
	rng, c := seed.Rand(t), message.Converter{TextHeaders: true}
	var letters message.LetterWriter
	check := func(p *message.Published) (record.Record, int64) {
		if p.KeyChosen = rng.IntN(2) == 0; rng.IntN(2) == 0 {
			p.Key = randomBytes(rng, 3)
		}
		rec, ts := publish(t, &c, p, 1)
		for i, h := range headersOf(rec) {
			name := string(h.Key)
			added := i == 0 || name == "x-exchange" || name == "x-routing-key" || strings.Contains(name, "st-death-")
			if added && (h.Value == nil || !utf8.Valid(h.Value)) {
				t.Fatalf("%s is %q", name, h.Value)
			}
		}
		var d message.Delivered
		if err := c.ToAMQP(rec, ts, here, &d); err != nil {
			t.Fatal(err)
		}
		sameMessage(t, &d, p)
		var props message.Properties
		if err := props.Parse(p.Properties); err != nil || message.IsUnmarked(&rec) == props.Has(message.FlagExpiration) {
			t.Fatalf("%q has the flags %#x: %v", spelled(rec), props.Flags, err)
		}
		return rec, ts
	}
	for i := 0; i < 2000 && !t.Failed(); i++ {
		rec, ts := check(published(t, randomAMQP(rng)))
		var letter message.Published
		death := message.Death{Origin: message.Origin{Topic: "\xff"}, Exchange: randomBytes(rng, 3)}
		if err := letters.Write(rec, ts, &death, &letter); err != nil {
			t.Fatal(err)
		}
		check(&letter)
	}
}

func TestTextHeaderThatDoesNotFitIsOrdinary(t *testing.T) {
	t.Parallel()
	for name, fields := range map[string][]string{
		"no base64":                  {"J*"},
		"a digit too many":           {"IAAAA"},
		"padding":                    {"JA=="},
		"version 1 as text":          {"FA"},
		"version 4":                  {"RA"},
		"no address":                 {"NA"},
		"no exchange":                {"NQ", "x-routing-key", "r"},
		"an empty exchange":          {"NQ", "x-exchange", "", "x-routing-key", "r"},
		"a long exchange":            {"NQ", "x-exchange", strings.Repeat("x", 256), "x-routing-key", "r"},
		"a binary routing key":       {"NA", "x-routing-key", "\xff"},
		"a header after the address": {"NA", "x-routing-key", "r", "trace", "1"},
	} {
		in := mappingcases.Record{Value: []byte("v"), Time: mappingcases.Time}
		for pair := range slices.Chunk(append([]string{message.ReservedHeader}, fields...), 2) {
			in.Headers = append(in.Headers, mappingcases.Header{Key: pair[0], Value: []byte(pair[1])})
		}
		p, _ := delivered(t, new(message.Converter), in, here)
		if _, ordinary := p.Headers.Get(message.ReservedHeader); !ordinary {
			t.Errorf("%s: the header was taken for the broker's", name)
		}
	}
}

func TestTextHeadersDoNotAlloc(t *testing.T) {
	for _, p := range []*message.Published{plain(), rich(t)} {
		c, b := message.Converter{TextHeaders: true}, record.NewBuilder()
		rec, ts := publish(t, &c, p, 1)
		var d message.Delivered
		if n := testing.AllocsPerRun(100, func() {
			b.Reset()
			if c.AppendAMQP(b, 1, p) != nil || c.ToAMQP(rec, ts, here, &d) != nil || !message.IsUnmarked(&rec) {
				t.Fatal("the message does not come back")
			}
			message.PriorityOf(rec)
			message.ExpirationOf(rec)
			message.MovedOf(rec)
		}); n != 0 {
			t.Errorf("%v allocations", n)
		}
	}
}

// BenchmarkThroughAQueue is all that this package does for a message that passes a queue.
func BenchmarkThroughAQueue(b *testing.B) {
	for _, text := range []bool{false, true} {
		b.Run(fmt.Sprint("text=", text), func(b *testing.B) {
			c, p, batch := message.Converter{TextHeaders: text}, plain(), record.NewBuilder()
			rec, ts := publish(b, &c, p, 1)
			var d message.Delivered
			for b.Loop() {
				batch.Reset()
				if c.AppendAMQP(batch, 1, p) != nil || !message.IsUnmarked(&rec) || c.ToAMQP(rec, ts, here, &d) != nil {
					b.Fatal("the message does not come back")
				}
			}
		})
	}
}
