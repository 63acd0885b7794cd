package server

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/problem"
)

// findLoops reports messages that consumers keep requeuing.
func (g *Gateway) findLoops(l *problemList) {
	if !g.opened.Load() {
		return
	}
	for _, loop := range g.views.queues.Loops() {
		detail := fmt.Sprintf("%.0f min. It was stored at offset %d of partition %d", loop.Lasts.Minutes(), loop.Offset, loop.Partition)
		if g.views.queues.NeedsWatermillProfile(loop) {
			detail += ". Watermill cannot read its headers, so set header.profile=watermill on the queue and its topics"
		}
		l.report("returned", problem.Facts{Vhost: loop.Namespace, Name: loop.Queue, Count: int64(loop.Returns), Detail: detail})
	}
}
