package metrics

import "strings"

// ofViolations returns a counter of schema violations, with a series for each topic and outcome.
func ofViolations(name, help string) row {
	return row{Description{name, help, Counter, []string{"vhost", "topic", "outcome"}}, func(s *Snapshot, out func(float64, ...string)) {
		// Merge equal labels. Labels must be unique and valid UTF-8, but AMQP names may be any bytes.
		sums := map[[3]string]int64{}
		for _, t := range s.Violations {
			for outcome, n := range t.Counts {
				sums[[3]string{strings.ToValidUTF8(t.Vhost, "\uFFFD"), strings.ToValidUTF8(t.Topic, "\uFFFD"), string(outcome)}] += n
			}
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
