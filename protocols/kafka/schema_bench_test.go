package kafka

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// BenchmarkProduceWithSchemaID gives the rate of a topic with schema.validation=id as a share of
// that of a topic without a schema. They take turns with the same batches of 100 records, and the
// log leaves syncing to the system.
func BenchmarkProduceWithSchemaID(b *testing.B) {
	const records, requests = 100, 200
	for _, size := range []int{100, 1024} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			var registry *schema.Registry
			br := startBroker(b, func(o *Options) {
				newID := func() [16]byte { return [16]byte([]byte(rand.Text())) }
				registry = schema.Open(schema.Options{Store: o.Store, Now: time.Now, After: time.After, NewID: newID})
				o.Topics.AttachSchemas(registry)
			})
			version, _, err := registry.In("/").Register(b.Context(), "strict-value", schema.Schema{Text: `"string"`}, 0)
			must(b, err)
			strict := br.topic("strict", func(s *topic.Spec) { s.Config = map[string]string{topic.ConfigSchemaValidation: "id"} })
			topics, r := [2]*topic.Topic{br.topic("plain", nil), strict}, br.dial()
			if r.produce(strict, 0, batchOf(b, nil, "bare")).ErrorCode == 0 {
				b.Fatal("the topic does not check its records")
			}
			prefix := binary.BigEndian.AppendUint32([]byte{0}, uint32(version.ID))
			batch := batchOf(b, nil, slices.Repeat([]string{string(prefix) + strings.Repeat("x", size-len(prefix))}, records)...)
			var took [2]time.Duration
			for round := 0; b.Loop(); round++ {
				for turn := range topics {
					i := (round + turn) % 2
					took[i] += timeProduces(b, r, produceRequest(9, topics[i], 0, -1, batch), requests)
				}
			}
			b.ReportMetric(float64(b.N*records*requests)/took[0].Seconds(), "plain-records/s")
			b.ReportMetric(float64(b.N*records*requests)/took[1].Seconds(), "id-records/s")
			b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "id/plain")
		})
	}
}

// timeProduces sends a request n times, with eight in flight. Each must succeed.
func timeProduces(b *testing.B, r *rawConn, req *kmsg.ProduceRequest, n int) time.Duration {
	const inFlight, correlation = 8, 1
	frame, began := r.f.AppendRequest(nil, req, correlation), time.Now()
	for i := range n + inFlight {
		if i >= inFlight {
			if p := r.receive(req, correlation).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 {
				b.Fatalf("produce: error %d", p.ErrorCode)
			}
		}
		if i < n {
			_, err := r.conn.Write(frame)
			must(b, err)
		}
	}
	return time.Since(began)
}
