package topic

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
)

// WhyNoEventTopic says why a queue cannot be cut over to the topic, or returns "". The topic must
// store each message immediately, and keep it for the group.
func (t *Topic) WhyNoEventTopic() string {
	switch {
	case t.IsQueue() || t.MovedTo != "":
		return "is a queue"
	case t.IsReadOnly() || t.Hidden:
		return "is internal to the broker"
	case t.Importing:
		return "is being imported"
	case t.Compacts():
		return "is compacted"
	case t.schema != nil:
		return "checks a schema"
	case t.Delays():
		return "delays records"
	case t.IsGated():
		return "has a length limit or deduplication"
	case t.AckPolicy == Delete:
		return "deletes acknowledged records"
	}
	return ""
}

// checkCutovers returns a *ConfigError if new settings would break a cutover that uses the topic.
func (c *Catalog) checkCutovers(t *Topic, config map[string]string, changes []Change) error {
	if len(changes) == 0 {
		return nil
	}
	if to := config[ConfigRouteExchange]; to != "" && (cutover.Queue{Vhost: t.Namespace, ID: t.ID}).Exists(c.store) {
		return &ConfigError{ConfigRouteExchange, to, "the queue is cut over to event topics; move it back first"}
	}
	queue := cutover.AnyQueueOf(c.store, t.ID)
	if queue == "" || t.WhyNoEventTopic() != "" {
		return nil
	}
	altered := *t
	altered.configure(config)
	if why := altered.WhyNoEventTopic(); why != "" {
		reason := fmt.Sprintf("queue '%s' is cut over to this topic, and cannot use a topic that %s; move the queue back or delete it first", queue, why)
		return &ConfigError{changes[0].Name, changes[0].Value, reason}
	}
	return nil
}

func (c *Catalog) endingCutover(t *Topic) logstore.Txn {
	txn, _ := cutover.Queue{Vhost: t.Namespace, ID: t.ID}.Deleting(c.store) // the sweep reports an unreadable state
	return txn
}

// deletionGuard is a Dependent that can refuse the deletion of a topic.
type deletionGuard interface{ CheckDeletion(*Topic) error }

func (c *Catalog) checkDeletion(t *Topic) error {
	for _, v := range c.views {
		if guard, ok := v.(deletionGuard); ok {
			if err := guard.CheckDeletion(t); err != nil {
				return err
			}
		}
	}
	return nil
}
