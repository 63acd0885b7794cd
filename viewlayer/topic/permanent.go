package topic

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/sharefail"
)

// An AMQP application declares its transient queues and exchanges again at each start. Operators
// and the clients of Kafka and MQTT cannot, so a queue that they rely on is marked as permanent,
// and stays so (docs/internals/queues.md#permanent-queues). An implicit topic with the mark is
// never abandoned.

// isPermanent reports whether the topic is marked as permanent. The mark is stored as an adoption,
// because earlier releases also keep an adopted queue.
func (t *Topic) isPermanent() bool { return t.Adopted }

func (t *Topic) markPermanent() { t.Adopted = true }

func (t *Topic) putPermanent() logstore.Op {
	marked := *t
	marked.markPermanent()
	return logstore.Put(t.key, marked.encode(len(t.Shards)))
}

// OutlivesRestart reports whether the topic stays when the node on which it was declared stops.
func (t *Topic) OutlivesRestart() bool {
	return t.Owner == "" && (t.Durable || t.isPermanent() || t.MovedTo != "")
}

// KeepsExchanges reports whether the exchanges that feed the topic, or route its dead letters, must
// outlive a restart too. A topic that keeps settled records does so for Kafka or MQTT.
func (t *Topic) KeepsExchanges() bool {
	return t.OutlivesRestart() && (!t.IsDeclared() || t.isPermanent() || t.ChosenPolicy() != Delete)
}

// isTemporary reports whether the queue was declared to be deleted when its clients leave. After a
// restart the queue would have no client, so nothing would ever delete it.
func (t *Topic) isTemporary() bool { return t.Owner != "" || t.AutoDelete && !t.Durable }

// mustLast reports whether the settings open a transient queue to the clients of Kafka or MQTT.
// Policies do not count if the broker has named the queue, as no application would reuse it.
func (t *Topic) mustLast() bool {
	if t.Durable || t.isTemporary() || !t.IsQueue() {
		return false
	}
	config := t.Config
	if t.Hidden {
		config = t.OwnConfig()
	}
	policy, _ := ParseAckPolicy(config[ConfigAckPolicy])
	return policy != Delete || config[ConfigRouteExchange] != "" || strings.EqualFold(config[sharefail.TopicEnable], "true")
}

// MakePermanent makes a queue and the exchanges that feed it outlive a restart, durably, and
// returns its new version. It does not change a temporary queue. The error is an *UnknownError or
// the store's.
func (c *Catalog) MakePermanent(ctx context.Context, t *Topic) (*Topic, error) {
	for {
		t, err := c.Current(t)
		if err != nil || t.isPermanent() || !t.IsDeclared() || t.isTemporary() {
			return t, err
		}
		_, err = c.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{t.putPermanent()}, FreesSpace: true})
		if err != nil && !errors.Is(err, logstore.ErrConflict) {
			return nil, fmt.Errorf("making queue '%s' survive a restart: %w", t.Name, err)
		}
		c.changed(t)
	}
}
