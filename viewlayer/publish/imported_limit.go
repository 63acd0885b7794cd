package publish

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A record that is too large for Kafka would hold up all that flows back behind it. So while a
// topic has a way back, its max.message.bytes binds the publishers of every protocol. A message
// without a publisher passes, because a refusal would lose it (docs/design/kafka-way-back.md).

// backRoom is what the way back may add to a record: the header with its offset here.
const backRoom = 40

// wayBackError is a *message.TooLargeError, so that each protocol answers as it does for that.
type wayBackError struct {
	message.TooLargeError
	topic string
}

func (e *wayBackError) Unwrap() error { return &e.TooLargeError }

func (e *wayBackError) Error() string {
	return fmt.Sprintf("topic '%s' flows back to Kafka, where this would take %d bytes; its max.message.bytes is %d", e.topic, e.Bytes, e.Max)
}

// checkWayBack returns an error if the topic's Kafka would refuse a batch of this size. The import
// has copied each limit except Kafka's default, so the node's own default does not count.
func checkWayBack(t *topic.Topic, batchBytes int) error {
	if !t.WasImported() {
		return nil
	}
	most := t.MaxMessageBytes(topic.StandardDefaults)
	if int64(batchBytes) <= most || !t.HasWayBack() {
		return nil
	}
	return &wayBackError{message.TooLargeError{Bytes: batchBytes, Max: int(most)}, t.Name}
}

// checkWaysBack is checkWayBack for a record of this size, which the topics are about to get.
func (g *Gathering) checkWaysBack(recordBytes int, to ...*topic.Topic) error {
	for i := 0; i < len(to) && !g.Holds; i++ {
		if err := checkWayBack(to[i], record.HeaderSize+recordBytes+backRoom); err != nil {
			return err
		}
	}
	return nil
}

// checkWayBack leaves no room beside a batch of several records, because the way back splits it.
func (p *Produced) checkWayBack() error {
	if !p.Topic.WasImported() {
		return nil
	}
	if p.Batch.Count() == 1 {
		return checkWayBack(p.Topic, p.Batch.Len()+backRoom)
	}
	return checkWayBack(p.Topic, p.Batch.Len())
}
