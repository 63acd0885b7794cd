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
