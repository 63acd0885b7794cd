package gateway

import "fmt"

// loopsNamed bounds the queues whose looping messages are a problem each.
const loopsNamed = 3

// findLoops reports messages that consumers return again and again.
func (g *Gateway) findLoops(l *problemList) {
	const nextStep = "Open the message to see who holds it, and mend that consumer. To set such messages aside, give the queue a " +
		"delivery limit and a dead-letter exchange, and let consumers reject them: the limit does not count basic.nack."
	if !g.opened.Load() {
		return
	}
	all := g.views.queues.Loops()
	for _, loop := range all[:min(len(all), loopsNamed)] {
		l.add("returned", false, fmt.Sprintf("A message of queue '%s' in vhost '%s' has been coming back for %.0f min, %d times so far. It was stored at offset %d of partition %d.",
			loop.Queue, loop.Namespace, loop.Lasts.Minutes(), loop.Returns, loop.Offset, loop.Partition), nextStep)
	}
	if len(all) > loopsNamed {
		l.add("returned", false, fmt.Sprintf("Messages keep coming back in %d queues in all.", len(all)), nextStep)
	}
}
