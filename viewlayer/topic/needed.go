package topic

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Kafka's clients and retention cannot see a topic's queue, so they ask here before they delete.

const nothingNeeded = math.MaxInt64

// AttachNeeded sets the function behind FirstNeeded, which may return nil for no limits. Call it
// before using the catalog.
func (c *Catalog) AttachNeeded(first func(context.Context, *Topic) ([]int64, error)) {
	c.firstNeeded = first
}

// FirstNeeded returns, for each partition of a topic that is not a queue, the offset from which
// AMQP workers, or the group that has replaced them, still need the records.
func (c *Catalog) FirstNeeded(ctx context.Context, t *Topic) (first []int64, err error) {
	if c.firstNeeded != nil {
		first, err = c.firstNeeded(ctx, t)
	}
	if first == nil {
		first = slices.Repeat([]int64{nothingNeeded}, len(t.Shards))
	}
	return first, err
}

// AttachSessions sets the source of the MQTT sessions' positions. Call it before using the catalog.
func (c *Catalog) AttachSessions(readers func([]*Topic, Need) error) { c.sessions = readers }

// FirstUndelivered returns, for each partition, the first offset that a persistent MQTT session
// waits for. Only retention may delete such records. If there are any, refusal names one session.
func (c *Catalog) FirstUndelivered(t *Topic) (first []int64, refusal string, err error) {
	first = slices.Repeat([]int64{nothingNeeded}, len(t.Shards))
	if c.sessions == nil {
		return first, "", nil
	}
	err = c.sessions([]*Topic{t}, func(_ *Topic, part int, offset int64, by Reader) {
		if !by.IsPersistent || offset >= first[part] {
			return
		}
		if waiting, _ := c.store.LiveBetween(t.Shards[part], offset, nothingNeeded); waiting > 0 { // a deleted topic has none
			first[part] = offset
			refusal = fmt.Sprintf("the %v has not received its messages; delete the session, or use 'polylog topic delete'", by)
		}
	})
	return first, refusal, err
}

// DeleteAsTopic is Delete for a Kafka client. If AMQP or MQTT clients depend on the topic, it
// changes nothing, and returns the reason with the way out. The caller must have caught up.
func (c *Catalog) DeleteAsTopic(ctx context.Context, t *Topic) (refusal string, _ error) {
	for {
		if err := c.checkDeletion(t); err != nil {
			return "", err
		}
		if t.IsDeclared() {
			return "the topic is an AMQP queue or stream; delete it through AMQP, or with 'polylog topic delete'", nil
		}
		needed, err := c.FirstNeeded(ctx, t)
		if err != nil {
			return "", err
		}
		if slices.Min(needed) != nothingNeeded {
			return "AMQP workers consume the topic; run 'polylog queue delete' first, or use 'polylog topic delete'", nil
		}
		if _, refusal, err := c.FirstUndelivered(t); refusal != "" || err != nil {
			return refusal, err
		}
		if err := c.Delete(ctx, t, t.Unchanged()); !errors.Is(err, logstore.ErrConflict) {
			return "", err
		}
		if t, err = c.Current(t); err != nil { // a declaration may have adopted it
			return "", err
		}
	}
}
