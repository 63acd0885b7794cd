package metrics

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ofMisses is a counter for each topic and each value of a further label.
func ofMisses(name, help, label string, value func(topic.MissCount) string) row {
	labels := []string{"vhost", "topic", label}
	return row{Description{name, help, Counter, labels}, func(s *Snapshot, out func(float64, ...string)) {
		// Labels must be UTF-8 and unique, and AMQP's names are any bytes.
		sums := map[[3]string]int64{}
		for _, c := range s.Misses {
			sums[[3]string{strings.ToValidUTF8(c.Namespace, "\uFFFD"), strings.ToValidUTF8(c.Topic, "\uFFFD"), value(c)}] += c.Records
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
