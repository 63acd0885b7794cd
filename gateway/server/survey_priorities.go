package server

import (
	"sync"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// warnedQueues holds the queues whose warning was logged and still applies.
type warnedQueues struct {
	mu  sync.Mutex
	ids map[topic.ID]bool
}

// warnOfPriorities logs one warning for each queue that may gain a partition for a new priority
// while a Kafka group reads it. This raises no problem or alert, because it is the normal state of
// a quorum queue, and ordinary consumers handle a new partition.
func (g *Gateway) warnOfPriorities(all []*topic.Topic) {
	warnings, err := queue.PriorityWarnings(all, g.views.groups.Readers)
	if err != nil {
		return // the requests of the unreadable group report the error
	}
	warned := &g.priorityWarned
	warned.mu.Lock()
	defer warned.mu.Unlock()
	ids, lines := map[topic.ID]bool{}, 0
	for t, warning := range warnings {
		if warned.ids[t.ID] {
			ids[t.ID] = true
		} else if lines++; lines <= linesMax { // the next survey logs the rest
			ids[t.ID] = true
			g.log.Warn(warning, zap.String("vhost", t.Namespace))
		}
	}
	warned.ids = ids
}
