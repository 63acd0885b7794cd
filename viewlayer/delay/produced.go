package delay

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// openProduced adds the Kafka record of an envelope to the write batch, and reports whether a topic
// gets it now.
func (st *step) openProduced(envelope record.Record, now int64) (released bool, err error) {
	st.headers = envelope.AppendHeaders(st.headers[:0])
	id, partition, err := publish.ParseTarget(st.headers[0])
	if err != nil {
		return false, err
	}
	t, err := st.opts.Topics.FindID(id)
	if _, deleted := errors.AsType[*topic.UnknownIDError](err); deleted {
		st.deleted++
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if t.Importing {
		st.held++
		st.movedTo(heldKey(id)).Append(now, envelope.Key, envelope.Value, st.headers)
		return false, nil
	}
	sh, exists := t.Partition(partition)
	if exists {
		sh = publish.ShardOfRecord(t, sh, envelope)
		st.messages.AddDue(t, sh, now, envelope.Key, envelope.Value, st.headers[1:])
	}
	return exists, nil
}
