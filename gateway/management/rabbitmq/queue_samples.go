package rabbitmq

import (
	"strconv"
	"time"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// addDepthSamples adds past depths to a queue's description, if lengths_age asks for them.
func (c *call) addDepthSamples(o object, t *topic.Topic, depth queue.Depth) {
	age := c.querySeconds("lengths_age")
	if age == 0 {
		return
	}
	past := c.Stats.DepthSamples(t, depth, age, max(c.querySeconds("lengths_incr"), time.Second))
	add := func(field string, value func(stats.DepthSample) int64) {
		details, samples, sum := o[field].(object), make([]object, len(past)), int64(0)
		for i, s := range past {
			samples[i], sum = object{"sample": value(s), "timestamp": s.At.UnixMilli()}, sum+value(s)
		}
		details["samples"], details["avg"] = samples, float64(sum)/float64(len(past))
		details["avg_rate"] = details["rate"] // the best estimate from a single sample
		if newest, oldest := past[0], past[len(past)-1]; newest.At.After(oldest.At) {
			details["avg_rate"] = float64(value(newest)-value(oldest)) / newest.At.Sub(oldest.At).Seconds()
		}
	}
	add("messages_details", func(s stats.DepthSample) int64 { return s.Messages })
	add("messages_ready_details", func(s stats.DepthSample) int64 { return s.Ready })
	add("messages_unacknowledged_details", func(s stats.DepthSample) int64 { return s.Unacknowledged })
}

// querySeconds returns 0 for a parameter that is absent or invalid. Release 0.9.0 accepted any
// value, so none is refused.
func (c *call) querySeconds(name string) time.Duration {
	n, _ := strconv.ParseUint(c.Query.Get(name), 10, 32) // an overflow returns the maximum value
	return time.Duration(n) * time.Second
}
