package metrics

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// ofDeaths is a counter for each queue and reason.
func ofDeaths(name, help string, read func(queue.DeathCount) int64) row {
	return row{Description{name, help, Counter, []string{"vhost", "queue", "reason"}}, func(s *Snapshot, out func(float64, ...string)) {
		// Labels must be UTF-8 and unique, and AMQP's names are any bytes.
		sums := map[[3]string]int64{}
		for _, c := range s.Deaths {
			sums[[3]string{strings.ToValidUTF8(c.Namespace, "\uFFFD"), strings.ToValidUTF8(c.Queue, "\uFFFD"), c.Reason.String()}] += read(c)
		}
		for labels, n := range sums {
			out(float64(n), labels[:]...)
		}
	}}
}
