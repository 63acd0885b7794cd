package metrics

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// ofDeaths returns a counter with a series for each queue and reason.
func ofDeaths(name, help string, read func(queue.DeathCount) int64) row {
	return row{Description{name, help, Counter, []string{"vhost", "queue", "reason"}}, func(s *Snapshot, out func(float64, ...string)) {
		// Merge equal labels. Labels must be unique and valid UTF-8, but AMQP names may be any bytes.
		sums := map[[3]string]int64{}
		for _, c := range s.Deaths {
			sums[[3]string{strings.ToValidUTF8(c.Namespace, "\uFFFD"), strings.ToValidUTF8(c.Queue, "\uFFFD"), c.Reason.String()}] += read(c)
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
