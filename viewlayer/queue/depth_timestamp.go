package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// HeadTimestamp returns the lowest AMQP property timestamp among the first messages of a queue's
// partitions. It reads one batch of each, and does not block deliveries. An unacknowledged message
// counts, unless the queue keeps settled ones too. It skips partitions that are unreadable or whose
// first message is only in the bucket.
func (v *View) HeadTimestamp(t *topic.Topic) (seconds uint64, found bool) {
	reader := partition.Reader{NoWait: true, NoDownload: true}
	var converter message.Converter
	for part, sh := range t.Shards {
		var from int64
		if at := newCursor(t.ID, part); t.MayHoldSettled() && at.read(v.store) == nil {
			from = at.at
		}
		if _, err := reader.Load(v.store, sh, from, 1); err != nil || !reader.NextBatch(true) || !reader.Next() {
			continue
		}
		var m message.Delivered
		var p message.Properties
		origin := message.Origin{Topic: t.Name, Partition: int32(part), Offset: reader.Offset()}
		if converter.ToAMQP(reader.Record(), reader.Timestamp(), origin, &m) != nil || p.Parse(m.Properties) != nil {
			continue
		}
		if p.Has(message.FlagTimestamp) && (!found || p.Timestamp < seconds) {
			seconds, found = p.Timestamp, true
		}
	}
	return seconds, found
}
