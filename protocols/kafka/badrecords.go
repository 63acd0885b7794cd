package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// badRecordsMax bounds the records that the answer to one request names. Compression lets a short
// request have millions of them.
const badRecordsMax = 16 << 10

// listBadRecords walks a batch again that the topic has refused for one record, and names all such
// records in the answer (KIP-467). The producer can then send the others again. It returns the
// batch's error: as in Kafka, a bad timestamp comes before other faults.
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
		p.out.ErrorRecords = nil // the batch is damaged, so its other records are no better
		return err
	}
	return worst
}

func isBadRecord(err error) bool {
	return errtype.Is[*publish.RecordError](err) || errtype.Is[*publish.TimestampError](err)
}
