package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// batchError says why the records of a partition are not appended.
type batchError struct {
	code int16
	what string
}

func (e *batchError) Error() string { return e.what }

func batchErrorf(code int16, format string, args ...any) error {
	return &batchError{code, fmt.Sprintf(format, args...)}
}

// zstdSince is the first Produce version that may carry zstd. zstdReadSince is the equivalent for
// Fetch (KIP-110).
const zstdSince = 7

// checkBatch validates a partition's records. They must be exactly one complete and intact batch of
// format v2, within the topic's size limit, with a readable record at every offset. It decompresses
// and checks every record, because corrupt input would later look like corruption of the log. The
// batch gets the time now if the topic uses log append time, and is stored in p.Batch.
func (s *Server) checkBatch(p *produced, raw []byte, version int16, now int64) error {
	t := p.Topic
	if len(raw) == 0 {
		return batchErrorf(codeInvalidRecord, "there is no record batch")
	}
	if most := t.MaxMessageBytes(s.opts.Defaults); int64(len(raw)) > most {
		return batchErrorf(codeMessageTooLarge, "the batch has %d bytes, but topic '%s' accepts at most %d (max.message.bytes)", len(raw), t.Name, most)
	}
	b, rest, err := record.Parse(raw)
	switch {
	case errors.Is(err, record.ErrMagic):
		return batchErrorf(codeInvalidRecord, "%v; only record batches of format v2 are supported", err)
	case err != nil:
		return err
	case len(rest) > 0:
		return batchErrorf(codeInvalidRecord, "%d extra bytes follow the batch; a request can have only one batch per partition", len(rest))
	case b.Codec() == record.Zstd && version < zstdSince:
		return batchErrorf(codeUnsupportedCompressionType, "zstd needs Produce v%d, this is v%d", zstdSince, version)
	case b.BaseOffset() != 0:
		return batchErrorf(codeInvalidRecord, "the base offset of a produced batch must be 0, not %d", b.BaseOffset())
	case b.Control():
		return batchErrorf(codeInvalidRecord, "clients cannot produce control batches")
	case b.Transactional() && (p.transactionalID() == nil || b.ProducerID() < 0 || s.opts.Transactions == nil):
		return batchErrorf(codeInvalidTxnState, "a transactional batch needs a transactional id and its producer id")
	case b.LogAppendTime():
		return batchErrorf(codeInvalidTimestamp, "producers cannot set the timestamp type LogAppendTime")
	case b.ProducerID() >= 0 && (b.BaseSequence() < 0 || b.ProducerEpoch() < 0):
		return batchErrorf(codeInvalidRecord, "producer id %d has a negative epoch (%d) or sequence (%d)", b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
	}
	var newest int64
	if err := s.checkRecords(b, record.Limits{Dense: true, Newest: &newest, Each: p.checker(now)}); isDenied(err) {
		return routingRefusal{err}
	} else if err != nil {
		return s.listBadRecords(p, b, now, err)
	}
	if !t.LogAppendTime() && b.MaxTimestamp() != newest {
		// Searches by time and retention trust the header, which some producers leave at -1.
		record.SetMaxTimestamp(raw, newest)
	}
	if t.LogAppendTime() {
		record.SetLogAppendTime(raw, now)
		if b, _, err = record.ParseTrusted(raw); err != nil {
			return err
		}
	}
	p.Batch = b
	return nil
}

// checkRecords checks every record. The memory for decompression comes from the server's allowance.
func (s *Server) checkRecords(b record.Batch, limits record.Limits) error {
	return publish.Validate(b, limits, func(bytes int, work func() error) error {
		return s.withScratch(context.Background(), bytes, work)
	})
}
