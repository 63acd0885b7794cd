package metrics

import "strings"

// ofMisses is a counter for each topic and protocol.
func ofMisses(name, help string) row {
	labels := []string{"vhost", "topic", "protocol"}
	return row{Description{name, help, Counter, labels}, func(s *Snapshot, out func(float64, ...string)) {
		// Labels must be UTF-8 and unique, and AMQP's names are any bytes.
		sums := map[[3]string]int64{}
		for _, c := range s.Misses {
			sums[[3]string{strings.ToValidUTF8(c.Namespace, "\uFFFD"), strings.ToValidUTF8(c.Topic, "\uFFFD"), c.Protocol}] += c.Records
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
