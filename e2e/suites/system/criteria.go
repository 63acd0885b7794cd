package system

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// checkComplete fails if a value that the broker had acknowledged is not among those received.
func checkComplete[T any](who string, acknowledged []string, received map[string]T) error {
	missing := slices.DeleteFunc(slices.Clone(acknowledged), func(value string) bool {
		_, found := received[value]
		return found
	})
	if len(missing) > 0 {
		return wrong("%s missed %d of %d records, first %s", who, len(missing), len(acknowledged), missing[0])
	}
	return nil
}

// checkCopy requires each acknowledged number exactly once, any other at most once, and ascending
// numbers in each partition.
func checkCopy(acknowledged []string, copied []*kgo.Record) error {
	seen, last := map[string]bool{}, map[int32]int{}
	for _, record := range copied {
		value := string(record.Value)
		n, err := strconv.Atoi(value)
		switch {
		case err != nil:
			return wrong("the copy has the value %q", value)
		case seen[value]:
			return wrong("the copy has %s twice", value)
		case n < last[record.Partition]:
			return wrong("the copy has %d after %d", n, last[record.Partition])
		}
		seen[value], last[record.Partition] = true, n
	}
	return checkComplete("the copy", acknowledged, seen)
}

// checkGroup judges the events of all members of a group. A record may be delivered again, but only
// until it is committed or acknowledged, and the log may hold it only once.
func checkGroup(group string, acknowledged []string, events []event) error {
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	stored, committed, accepted := map[string]position{}, map[int32]int64{}, map[position]bool{}
	for _, e := range events {
		switch {
		case e.Name == "record_data":
			if at, found := stored[e.Value]; found && at != e.position {
				return wrong("%s got %s at %+v and at %+v", group, e.Value, at, e.position)
			} else if e.Offset < committed[e.Partition] || accepted[e.position] {
				return wrong("%s got %+v again after it had committed it", group, e.position)
			}
			stored[e.Value] = e.position
		case e.Name == "offsets_committed" && e.Success:
			for _, o := range e.Offsets {
				committed[o.Partition] = o.Offset
			}
		case e.Name == "offsets_acknowledged" && e.Success:
			for _, p := range e.Partitions {
				for _, offset := range p.Offsets {
					accepted[position{p.Partition, offset}] = true
				}
			}
		}
	}
	return checkComplete(group, acknowledged, stored)
}
