package server

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// findStuckWorkers reports blocked publishers that also consume. Their acks wait for their
// publishes, so they cannot free the space that they wait for.
func (g *Gateway) findStuckWorkers(l *problemList) {
	for _, c := range g.clients.Clients() {
		if !c.Blocked.Load() || c.Channels == nil {
			continue
		}
		var queues []string
		for _, ch := range c.Channels() {
			for _, consumer := range ch.Consumers {
				if !consumer.NoAck {
					queues = append(queues, consumer.Queue)
				}
			}
		}
		who := fmt.Sprintf("at %v", c.Conn.RemoteAddr())
		if len(queues) > 0 {
			who += fmt.Sprintf(" on queue %q", slices.Min(queues))
		}
		if len(queues) > 0 || c.AcksBlocked.Load() {
			l.report("stuck-worker", problem.Facts{Vhost: c.Vhost, Name: c.User, Detail: who})
		}
	}
}
