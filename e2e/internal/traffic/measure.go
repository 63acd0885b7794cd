package traffic

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// TimeConsumer returns how long a new Kafka consumer takes to read so many records.
func TimeConsumer(b *testing.B, broker *harness.Broker, topic string, records int) time.Duration {
	began := time.Now()
	c := client.Kafka(b, broker, kgo.ConsumeTopics(topic))
	defer c.Close()
	for records > 0 {
		ctx, cancel := context.WithTimeout(b.Context(), client.Patience)
		fetches := c.PollFetches(ctx)
		cancel()
		client.Must(b, fetches.Err())
		records -= fetches.NumRecords()
	}
	return time.Since(began)
}

// ReportMedian sorts the measurements, and reports their median.
func ReportMedian(b *testing.B, all []float64, unit string) {
	slices.Sort(all)
	b.ReportMetric(all[len(all)/2], unit)
}
