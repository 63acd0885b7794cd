package system

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// checkComplete fails if a value that the broker had acknowledged is not among those received.
func checkComplete[T any](who string, acknowledged []string, received map[string]T) error {
	if len(acknowledged) == 0 {
		return errors.New("no record was acknowledged")
	}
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
func checkCopy(who string, acknowledged []string, copied []*kgo.Record) error {
	seen, last := map[string]bool{}, map[int32]int{}
	for _, record := range copied {
		value := string(record.Value)
		n, err := strconv.Atoi(value)
		switch {
		case err != nil:
			return wrong("%s got the value %q", who, value)
		case seen[value]:
			return wrong("%s got %s twice", who, value)
		case n < last[record.Partition]:
			return wrong("%s got %d after %d", who, n, last[record.Partition])
		}
		seen[value], last[record.Partition] = true, n
	}
	return checkComplete(who, acknowledged, seen)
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
	if len(committed)+len(accepted) == 0 { // then no repeat could have been noticed
		return fmt.Errorf("%s has reported no commit", group)
	}
	return checkComplete(group, acknowledged, stored)
}

// checkOnce fails if a group whose members and brokers only stopped cleanly got a value twice.
// A cooperative member also consumes during a rebalance, when it cannot commit, and the driver does
// not commit again before it gives a partition up. That partition's records may then be repeated.
func checkOnce(group string, events []event) error {
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	seen := map[string]int32{}
	for _, e := range events {
		if e.Name == "record_data" {
			if _, found := seen[e.Value]; found {
				return wrong("%s got %s twice although nothing had crashed", group, e.Value)
			}
			seen[e.Value] = e.Partition
		} else if group == cooperative && strings.Contains(e.Error, "rebalance") {
			for _, o := range e.Offsets {
				maps.DeleteFunc(seen, func(_ string, partition int32) bool { return partition == o.Partition })
			}
		}
	}
	return nil
}

// reporter is a consumer, or a group of consumers.
type reporter interface{ eventsNamed(names ...string) []event }

// withoutRebalance returns a step that also fails if the consumers report a rebalance during it.
func withoutRebalance(what string, consumers reporter, step func() error) func() error {
	changes := func() int { return len(consumers.eventsNamed("partitions_assigned", "partitions_revoked")) }
	return func() error {
		before := changes()
		if err := step(); err != nil {
			return err
		}
		if changes() > before {
			return wrong("%s caused a rebalance", what)
		}
		return nil
	}
}

// checkMember requires a consumer to get records only from its assigned partitions, and at
// consecutive offsets for as long as an assignment lasts.
func checkMember(group string, events []event) error {
	const unknown = -1
	next := map[int32]int64{}
	for _, e := range events {
		switch e.Name {
		case "startup_complete":
			clear(next)
		case "partitions_assigned":
			for _, p := range e.Partitions {
				next[p.Partition] = unknown
			}
		case "partitions_revoked":
			for _, p := range e.Partitions {
				delete(next, p.Partition)
			}
		case "record_data":
			if offset, isAssigned := next[e.Partition]; !isAssigned {
				return wrong("a member of %s got %+v without that partition", group, e.position)
			} else if offset != unknown && offset != e.Offset {
				return wrong("a member of %s got %+v instead of offset %d", group, e.position, offset)
			}
			next[e.Partition] = e.Offset + 1
		}
	}
	return nil
}
