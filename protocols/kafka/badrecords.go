package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// badRecordsMax limits the records that one response lists as invalid. With compression, a short
// request can hold millions of them.
const badRecordsMax = 16 << 10

// listBadRecords rescans a batch that the topic has rejected because of one record, and lists all
// invalid records in the response (KIP-467). The producer can then resend the others. It returns
// the batch's error. As in Kafka, a bad timestamp takes precedence over other faults.
func (s *Server) listBadRecords(p *produced, b record.Batch, now int64, first error) error {
	if !isBadRecord(first) {
		return first
	}
	check, worst := p.checker(now), first
	list := func(index, timestamp int64, rec record.Record) error {
		err := check(index, timestamp, rec)
		if !isBadRecord(err) || p.call.badRecords == badRecordsMax {
			return err
		}
		if code(err) == codeInvalidTimestamp && code(worst) != codeInvalidTimestamp {
			worst = err
		}
		p.call.badRecords++
		p.out.ErrorRecords = append(p.out.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{
			RelativeOffset: int32(index), ErrorMessage: errorMessage(err),
		})
		return nil
	}
	if err := s.checkRecords(b, record.Limits{Dense: true, Each: list}); err != nil && !isBadRecord(err) {
		p.out.ErrorRecords = nil // the batch is corrupt, so its other records are not valid either
		return err
	}
	return worst
}

func isBadRecord(err error) bool {
	return errtype.Is[*publish.RecordError](err) || errtype.Is[*publish.TimestampError](err)
}
