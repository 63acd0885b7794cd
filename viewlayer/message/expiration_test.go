package message_test

import (
	"strconv"
	"testing"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/mappingcases"
)

func TestExpirationIsFoundAmongAnyProperties(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	var c message.Converter
	for range 1000 {
		m, want := randomAMQP(rng), rng.Int64N(message.TTLMax+1)
		m.Properties.Expiration = strconv.AppendInt(nil, want, 10)
		rec, ts := publish(t, &c, published(t, m), mappingcases.Time)
		b := record.NewBuilder()
		b.Append(ts, rec.Key, rec.Value, headersOf(rec))
		if err := c.AppendMoved(b, rec, ts, message.Moved{Acquired: 1}); err != nil {
			t.Fatal(err)
		}
		cut := headersOf(rec) // a Kafka producer can write a reserved header that ends anywhere
		cut[0].Value = cut[0].Value[:rng.IntN(len(cut[0].Value))]
		b.Append(ts, rec.Key, rec.Value, cut)
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		for it := batch.Iter(nil); it.Next(); {
			got, ok := message.ExpirationOf(it.Record())
			whole := it.Offset() < 2
			if ok && got != want || whole && ok != m.Properties.Has(message.FlagExpiration) {
				t.Fatalf("record %d with flags %#x: got %d, %v, want %d", it.Offset(), m.Properties.Flags, got, ok, want)
			}
		}
	}
}

func TestTheLastValidTTLHeaderIsTheExpirationInEveryProtocol(t *testing.T) {
	t.Parallel()
	var headers []record.RecordHeader
	for _, value := range []string{"soon", "-1", "", "9", "1500", "never"} {
		headers = append(headers, record.RecordHeader{Key: []byte(message.HeaderTTL), Value: []byte(value)})
	}
	b := record.NewBuilder()
	b.Append(1, nil, []byte("valid"), headers)
	b.Append(1, nil, []byte("invalid"), headers[:3])
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	var c message.Converter
	for it := batch.Iter(nil); it.Next(); {
		var d message.Delivered
		var p message.Properties
		var m message.MQTT
		rec := it.Record()
		if c.ToAMQP(rec, 1, message.Origin{}, &d) != nil || p.Parse(d.Properties) != nil {
			t.Fatal("the record cannot be delivered")
		}
		c.ToMQTT(rec, "t", new(message.Arena), &m)
		ms, ok := message.ExpirationOf(rec)
		valid := string(rec.Value) == "valid"
		if ok != valid || m.Expires != valid || p.Has(message.FlagExpiration) != valid ||
			valid && (ms != 1500 || string(p.Expiration) != "1500" || m.Expiry != 2) {
			t.Errorf("%s: %d ms (%v), AMQP gets %q, MQTT gets %d s", rec.Value, ms, ok, p.Expiration, m.Expiry)
		}
	}
}
