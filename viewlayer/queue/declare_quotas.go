package queue

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// eachStoredShard calls f for each shard that counts towards a vhost's storage quota.
func (v *View) eachStoredShard(namespace string, f func(name string, sh logstore.Shard)) {
	all, _ := v.topics.List(namespace) // every request that lists topics reports the error
	anyParks := v.store.Count(parkedPrefix) > 0
	for _, t := range all {
		if t.Internal {
			continue
		}
		for _, sh := range t.Shards {
			f(t.Name, sh)
		}
		if anyParks {
			if sh, exists := v.deadLetters.parkedShard(t); exists {
				f(t.Name, sh)
			}
		}
	}
}

// capsOf returns the policies' retention caps for a key, with the effective cap first.
func (v *View) capsOf(t *topic.Topic, key string) []policy.Choice {
	if t.IsReadOnly() || !t.Deletes() {
		return nil
	}
	return v.router.Policies().Of(t.Namespace).Caps(key, kindOfTopic(t), t.Name)
}

// retentionCap returns the caps in force, or -1 for none.
func (v *View) retentionCap(t *topic.Topic) (millis, bytes int64) {
	lowest := func(key string) int64 {
		if n, _ := first(v.capsOf(t, key)).Int(); n > 0 {
			return n
		}
		return -1
	}
	return lowest(policy.MaxRetentionMillis), lowest(policy.MaxRetentionBytes)
}

// kindOfTopic returns the queue type for policy matching, or 0 for a Kafka or MQTT topic.
func kindOfTopic(t *topic.Topic) policy.Kind {
	if !t.IsDeclared() {
		return 0
	}
	args, _ := argumentsOf(t) // every use of the queue reports the error
	return kindOf(args)
}
