package queue

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// argumentsOf decodes a queue's arguments, which are stored as a field table. Earlier releases put
// a second table in front of it, with only the arguments that 0.1.0 knew.
func argumentsOf(t *topic.Topic) (message.Table, error) {
	if t.Arguments == nil {
		return message.Table{}, nil
	}
	args, rest, err := message.ParseTable(t.Arguments)
	if err == nil && len(rest) > 0 {
		args, _, err = message.ParseTable(rest)
	}
	if err != nil {
		return args, fmt.Errorf("reading the arguments of queue '%s': %w", t.Name, err)
	}
	return args, nil
}
