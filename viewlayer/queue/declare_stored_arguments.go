package queue

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue's arguments are stored as one field table, or as two in a row. The first release reads
// only the first table, and can neither start nor follow its cluster if that table has an argument
// that the release refuses. A queue with such arguments therefore stores a table without them,
// followed by the complete table.

func encodeArguments(args message.Table) ([]byte, error) {
	if args.IsEmpty() {
		return nil, nil
	}
	var b message.TableBuilder
	for it := args.Fields(); it.Next(); {
		if f := it.Field(); supportOf(f) == allNodes {
			b.Value(string(f.Name), f.Value)
		}
	}
	first, err := b.Table()
	if err != nil || first.Len() == args.Len() {
		return args.Bytes(), err
	}
	return slices.Concat(first.Bytes(), args.Bytes()), nil
}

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
