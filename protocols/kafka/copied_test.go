package kafka

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// copiedBatch returns n records with the headers of an AMQP message, as a Kafka program passes them
// on.
func copiedBatch(t testing.TB, n int, exchange, user string, change func(*record.Builder)) []byte {
	props := message.Properties{Flags: message.FlagDeliveryMode | message.FlagContentType, DeliveryMode: 2, ContentType: []byte("text/plain")}
	if user != "" {
		props.Flags, props.UserID = props.Flags|message.FlagUserID, []byte(user)
	}
	properties, err := props.AppendTo(nil)
	must(t, err)
	m := message.Published{Exchange: []byte(exchange), RoutingKey: []byte("new"), Properties: properties, Body: []byte(strings.Repeat("x", 100))}
	return batchOf(t, func(to *record.Builder) {
		for i := range n {
			must(t, (&message.Converter{TextHeaders: true}).AppendAMQP(to, int64(10-i), &m))
		}
		change(to)
	})
}

func TestAProducerCannotForgeAUserID(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) {
		withLogins(o)
		o.Anonymous = func(net.Conn) bool { return true }
	})
	root := b.as("root")
	for i, k := range []struct {
		from          *rawConn
		claimed, seen string
	}{{root, "root", "root"}, {root, "ann", ""}, {b.dial(), "root", ""}} {
		for _, codec := range []record.Codec{record.None, record.LZ4} {
			tp := b.topic(fmt.Sprint("orders", i, codec), nil)
			for _, sequence := range []int32{0, 3, 3} { // the last batch is a repetition
				batch := copiedBatch(t, 3, "shop", k.claimed, func(to *record.Builder) { to.SetCodec(codec); to.SetProducer(7, 0, sequence) })
				if got := k.from.produce(tp, 0, batch); got.ErrorCode != codeNone || got.BaseOffset != int64(sequence) {
					t.Fatalf("%s, sequence %d: error %d, offset %d", tp.Name, sequence, got.ErrorCode, got.BaseOffset)
				}
			}
			raw := root.fetch(tp, 0).RecordBatches
			if stored := recordsOf(t, raw); len(stored) != 6 {
				t.Errorf("%s has %d records", tp.Name, len(stored))
			}
			batch, _, err := record.Parse(raw)
			must(t, err)
			if batch.Codec() != codec || batch.ProducerID() != 7 || batch.BaseSequence() != 0 || batch.MaxTimestamp() != 10 {
				t.Errorf("%s: the batch has another header", tp.Name)
			}
			for it := batch.Iter(nil); it.Next(); {
				var d message.Delivered
				var p message.Properties
				must(t, new(message.Converter).ToAMQP(it.Record(), 1, message.Origin{}, &d), p.Parse(d.Properties))
				if string(p.UserID) != k.seen || p.DeliveryMode != 2 || string(d.Exchange) != "shop" || it.Timestamp() != 10-it.Offset() {
					t.Errorf("%s at %d: a consumer gets %v from %q", tp.Name, it.Timestamp(), p.Describe(), d.Exchange)
				}
			}
		}
	}
}

// BenchmarkProduceWithEnvelopes gives the rate of batches whose records all have a copied envelope,
// as a share of that of the same batches with another name for that header. They take turns, and
// the log leaves syncing to the system.
func BenchmarkProduceWithEnvelopes(b *testing.B) {
	const records, requests = 100, 200
	for _, k := range []struct{ name, exchange, user string }{{"queue", "", ""}, {"exchange", "shop", ""}, {"user-id", "shop", "ann"}} {
		for _, codec := range []record.Codec{record.None, record.LZ4} {
			b.Run(fmt.Sprint(k.name, "/", codec), func(b *testing.B) {
				br := startBroker(b, withLogins)
				tp, r := br.topic("results", nil), br.as("root")
				copied := copiedBatch(b, records, k.exchange, k.user, func(to *record.Builder) { to.SetCodec(codec) })
				batches := [2][]byte{withoutEnvelopes(b, copied), copied}
				var took [2]time.Duration
				for round := 0; b.Loop(); round++ {
					for turn := range batches {
						i := (round + turn) % 2
						took[i] += timeProduces(b, r, produceRequest(9, tp, 0, -1, batches[i]), requests)
					}
				}
				b.ReportMetric(float64(b.N*records*requests)/took[0].Seconds(), "plain-records/s")
				b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "copied/plain")
			})
		}
	}
}

func withoutEnvelopes(t testing.TB, raw []byte) []byte {
	batch, _, err := record.Parse(raw)
	must(t, err)
	return batchOf(t, func(to *record.Builder) {
		to.SetCodec(batch.Codec())
		for it := batch.Iter(nil); it.Next(); {
			rec := it.Record()
			headers := rec.AppendHeaders(nil)
			to.Append(it.Timestamp(), rec.Key, rec.Value, slices.Replace(headers, 0, 1, record.RecordHeader{Key: []byte("trace"), Value: headers[0].Value}))
		}
	})
}
