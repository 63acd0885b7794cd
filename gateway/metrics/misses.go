package metrics

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// ofMisses returns a counter with a series for each topic and each value of one more label.
func ofMisses(name, help, label string, value func(topic.MissCount) string) row {
	labels := []string{"vhost", "topic", label}
	return row{Description{name, help, Counter, labels}, func(s *Snapshot, out func(float64, ...string)) {
		// Merge equal labels. Labels must be unique and valid UTF-8, but AMQP names may be any bytes.
		sums := map[[3]string]int64{}
		for _, c := range s.Misses {
			sums[[3]string{strings.ToValidUTF8(c.Namespace, "\uFFFD"), strings.ToValidUTF8(c.Topic, "\uFFFD"), value(c)}] += c.Records
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
