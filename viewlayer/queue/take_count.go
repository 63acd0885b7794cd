package queue

import "github.com/polylog-broker/polylog/viewlayer/topic"

// CountDeliveries counts a batch of the queue's messages that a sink has accepted.
func (q *Queue) CountDeliveries(e topic.Event, ds []Delivery) {
	again := 0
	for i := range ds {
		if ds[i].Redelivered {
			again++
		}
	}
	q.t.Count(e, len(ds))
	q.t.Count(topic.Redelivered, again)
}
