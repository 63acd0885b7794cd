package metrics

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// losable lists the reasons whose count of lost messages is served even while it is 0. An alert
// would see no increase in a series that begins with the first loss.
var losable = []topic.Reason{
	topic.EndRejected, topic.EndExpired, topic.EndMaxLength, topic.EndDeliveryLimit,
	topic.EndFull, topic.EndNoQueue, topic.EndInvalid, topic.EndRefused,
}

// Each queue's message outcomes are in /metrics/per-object, because every busy queue has some.

var endsOfNode = row{
	Description{"polylog_messages_ended_total", "Messages that ended, by reason and outcome.", Counter, []string{"reason", "outcome"}},
	func(s *Snapshot, out func(float64, ...string)) {
		for _, e := range s.Ends {
			out(float64(e.Messages), e.Reason.String(), e.Outcome.String())
		}
		for _, why := range losable {
			if !slices.ContainsFunc(s.Ends, func(e topic.EndCount) bool { return e.Reason == why && e.Outcome == topic.Lost }) {
				out(0, why.String(), topic.Lost.String())
			}
		}
	},
}

var endsOfQueues = objectRow{
	Description{"polylog_queue_messages_ended_total", "Messages that ended, by reason and outcome.", Counter, []string{"vhost", "queue", "reason", "outcome"}},
	func(o *Objects, out func(int64, ...string)) {
		for _, q := range o.Queues {
			for _, e := range q.Topic.Ends() {
				out(e.Messages, q.Topic.Namespace, q.Topic.Name, e.Reason.String(), e.Outcome.String())
			}
		}
	},
}

var returnsOfQueues = objectRow{
	Description{"polylog_queue_messages_returned_total", "Deliveries that came back to the queue, by reason.", Counter, []string{"vhost", "queue", "reason"}},
	func(o *Objects, out func(int64, ...string)) {
		for _, q := range o.Queues {
			for reason, n := range q.Topic.Returns() {
				out(n, q.Topic.Namespace, q.Topic.Name, reason)
			}
		}
	},
}
