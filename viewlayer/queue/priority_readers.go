package queue

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// PriorityWarnings returns a warning for each of the queues that a Kafka group reads, and to which
// a message with a new priority would add a partition.
func PriorityWarnings(topics []*topic.Topic, groups Readers) (map[*topic.Topic]string, error) {
	var growing []*topic.Topic
	for _, t := range topics {
		if t.PrioritiesInUse() != nil && t.MovedTo == "" && len(t.Shards) < t.PartitionsAtMost() {
			growing = append(growing, t)
		}
	}
	if len(growing) == 0 {
		return nil, nil
	}
	warnings := map[*topic.Topic]string{}
	err := groups(growing, func(t *topic.Topic, _ int, _ int64, _ topic.Reader) {
		if warnings[t] == "" {
			warnings[t] = fmt.Sprintf("a Kafka group reads queue %q, and a message with a new priority would add a partition, "+
				"after which Kafka Streams cannot restart; set the policy key ignore-priorities to prevent that", t.Name)
		}
	})
	return warnings, err
}
