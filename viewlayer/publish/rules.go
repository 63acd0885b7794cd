package publish

import (
	"fmt"
	"math"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// RecordError means that a topic rejected a record of a Kafka producer's batch.
type RecordError struct {
	Index  int64 // in the batch
	Reason string
}

func (e *RecordError) Error() string {
	return fmt.Sprintf("record %d of the batch %s", e.Index, e.Reason)
}

// TimestampError means that a record's timestamp is further from the broker's clock than its topic
// allows.
type TimestampError RecordError

func (e *TimestampError) Error() string { return (*RecordError)(e).Error() }

// recordRules are the topic settings that apply to each produced record.
type recordRules struct {
	needsKey         bool
	earliest, latest int64 // timestamps
	delays           bool  // the topic delays records that ask for it
	prioritized      bool  // priorities decide the partitions
	schema           *topic.SchemaRule
}

// noRules are the rules of a topic that stores every record where its producer has sent it.
var noRules = recordRules{earliest: math.MinInt64, latest: math.MaxInt64}

const noTimestamp = -1

// Checker returns a record.Limits.Each callback that validates each record against the settings of
// p.Topic, or nil if there is nothing to check. All records must pass it before Append. Its error
// is a *RecordError, *TimestampError or *SchemaError, or the store's.
func (p *Produced) Checker(nowMillis int64) func(index, timestamp int64, rec record.Record) error {
	t := p.Topic
	p.rules = recordRules{needsKey: t.Compacts(), delays: t.Delays(), prioritized: t.Priorities != nil, schema: t.SchemaRule()}
	p.schemaCheck = nil
	if p.rules.schema != nil {
		p.schemaCheck = t.Schemas().Check(t.Namespace, p.rules.schema)
	}
	p.rules.earliest, p.rules.latest = t.Timestamps(nowMillis)
	if p.rules == noRules {
		return nil
	}
	return p.check
}

func (p *Produced) check(index, timestamp int64, rec record.Record) error {
	r := &p.rules
	p.hasValue = p.hasValue || rec.Value != nil
	p.delayed = p.delayed || r.delays && message.DelayOf(rec) > 0
	p.misplaced = p.misplaced || r.prioritized && ShardOfRecord(p.Topic, p.Shard, rec) != p.Shard
	outside := func(which string, bound int64, setting string) error {
		reason := fmt.Sprintf("has timestamp %d; the %s allowed is %d (%s)", timestamp, which, bound, setting)
		return &TimestampError{index, reason}
	}
	switch {
	case r.needsKey && rec.Key == nil:
		return &RecordError{index, "has no key, and the topic is compacted"}
	case timestamp > r.latest:
		return outside("latest", r.latest, topic.ConfigTimestampAfter)
	case timestamp < r.earliest && timestamp != noTimestamp:
		return outside("earliest", r.earliest, topic.ConfigTimestampBefore)
	case p.schemaCheck != nil:
		return p.checkSchema(index, rec)
	}
	return nil
}
