package rabbitmq

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const headTimestampField = "head_message_timestamp"

// addAgentFields adds the queue fields that RabbitMQ monitoring agents collect. size is the size of
// the queue's records.
func (c *call) addAgentFields(o object, t *topic.Topic, d queue.Depth, size int64) {
	var records int64
	for _, sh := range t.Shards {
		live, _ := c.Store.Live(sh) // a deleted queue has none
		records += live
	}
	share := func(messages int64) int64 {
		return int64(float64(size) * float64(messages) / float64(max(records, messages, 1)))
	}
	o["message_bytes_ready"], o["message_bytes_unacknowledged"] = share(d.Ready), share(d.Unacknowledged)
	if t.HasReaderMark() { // AMQP clients have not asked for the records that it keeps
		size = share(d.Messages())
		o["message_bytes"] = size
	}
	o["message_bytes_persistent"], o["message_bytes_ram"], o["message_bytes_paged_out"] = size, 0, 0
	o["messages_persistent"], o["messages_paged_out"] = d.Messages(), 0 // all messages are in the log
	o["messages_ram"], o["messages_ready_ram"], o["messages_unacknowledged_ram"] = 0, 0, 0

	capacity := c.Stats.ConsumerCapacity(t.ID, d)
	o["consumer_utilisation"], o["consumer_capacity"] = capacity, capacity

	o[headTimestampField] = nil
	columns := c.Columns()
	isWanted := len(columns) == 0 || c.Query.Get("sort") == headTimestampField ||
		slices.ContainsFunc(columns, func(path []string) bool { return path[0] == headTimestampField })
	if isWanted && t.HasBacklog() && d.Ready+d.Unacknowledged > 0 {
		if seconds, found := c.Queues.HeadTimestamp(t); found {
			o[headTimestampField] = int64(seconds)
		}
	}
}
