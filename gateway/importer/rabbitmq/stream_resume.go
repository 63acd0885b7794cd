package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A stream that is deleted and redeclared at the source reuses its offsets, and RabbitMQ has no id
// for a stream. Reading therefore starts at the last copied message, and a run that finds an
// existing copy first compares that message.

// resumePoint is the last message of a stream's copy.
type resumePoint struct {
	end     int64 // the message's offset plus one
	sum     uint32
	isKnown bool // false if retention has removed the message here
}

var (
	errDeleted = errors.New("the source has deleted the stream that was copied; " +
		"delete the copy and restart the command, or open it with `polylog import end`")
	errShorter = fmt.Errorf("the source lacks its last copied message: %w", errDeleted)
)

// resumePointOf checksums the parts of a message that both protocols show alike. The body is not
// enough, because many messages may have the same one.
func resumePointOf(m importapi.Message) resumePoint {
	var p message.Properties
	_ = p.Parse(m.Properties) // the node has accepted these properties, or will reject them
	marks := fmt.Appendf(nil, "%q %q %d", p.MessageID, p.CorrelationID, p.Timestamp)
	return resumePoint{m.Offset + 1, crc32.Update(crc32.ChecksumIEEE(m.Body), crc32.IEEETable, marks), true}
}

// hasResumePoint reports whether reading starts at the last copied message, in order to verify it.
// A one-way run may read over AMQP 1.0, so it verifies only messages that it has copied itself.
func (r *RabbitMQ) hasResumePoint(q *rabbitQueue, end int64) bool {
	return !q.finished && end > 0 && (r.Both || q.resumePoint.end == end)
}

// readResumePoint asks the node for the message before an offset, unless this process has copied
// it.
func (r *RabbitMQ) readResumePoint(ctx context.Context, q *rabbitQueue, end int64) error {
	if q.resumePoint.end == end {
		return nil
	}
	ch, err := r.nodeDialer().Open(ctx, q.vhost)
	if err != nil {
		return err
	}
	s, err := newStreamReader091(&amqpChannel{Channel: ch}, q, end-1, false)
	if err != nil {
		return err
	}
	defer s.close()
	for answers := 0; answers < quietAnswers; {
		d, isQuiet, err := s.read(1)
		if err != nil {
			return err
		}
		if len(d.messages) > 0 {
			if m := d.messages[0]; m.Offset == end-1 {
				q.resumePoint = resumePointOf(m)
				return nil
			}
			break
		}
		if isQuiet {
			answers++
		}
	}
	q.resumePoint = resumePoint{end: end}
	return nil
}

// passResumePoint verifies the first message that is read, and removes it because it is already
// copied. Retention may have removed that message at the source.
func (q *rabbitQueue) passResumePoint(d *deliveries) error {
	m := d.messages[0]
	if m.Offset < q.resumePoint.end-1 || m.Offset == q.resumePoint.end-1 && q.resumePoint.isKnown && resumePointOf(m) != q.resumePoint {
		return importer.Permanentf("the source has different messages at its offsets: %w", errDeleted)
	}
	if m.Offset < q.resumePoint.end {
		d.messages = d.messages[1:]
	}
	return nil
}

// checkResumePoints keeps a one-way run from appending a new stream's messages to the copy of a
// deleted one, and skips that stream. In a joined vhost it fails the whole run, so that the vhost
// stays joined. A stream that cannot be checked passes with a warning.
func (r *RabbitMQ) checkResumePoints(ctx context.Context) error {
	findNode := sync.OnceValue(func() error { return r.findNodeListener(ctx) })
	var replaced atomic.Pointer[error]
	err := r.eachStream(ctx, func(ctx context.Context, q *rabbitQueue) error {
		state, err := r.openStream(ctx, q)
		if err != nil || state.Finished || state.Ends[0] == 0 {
			return err
		}
		if err = findNode(); err == nil {
			err = r.readResumePoint(ctx, q, state.Ends[0])
		}
		if err == nil && q.resumePoint.isKnown {
			err = r.findResumePoint(ctx, q)
		} else if err == nil && state.Records > 0 { // otherwise retention may have emptied both copies
			err = errors.New("the node has not returned its last message")
		}
		q.resumePoint = resumePoint{} // the run may read over the other protocol
		switch {
		case errors.Is(err, errDeleted) && r.wasJoined:
			replaced.Store(new(fmt.Errorf("nothing was finished: %s: %w", q.object(), err)))
		case errors.Is(err, errDeleted):
			r.leaveQueue(q, err)
		case err != nil && ctx.Err() == nil:
			r.WarnOnce("cannot check that %v is still the stream that was copied: %v", q, err)
		}
		return ctx.Err()
	})
	if found := replaced.Load(); found != nil {
		return *found
	}
	return err
}

// encodedType marks a message whose body RabbitMQ shows over AMQP 0-9-1 as AMQP 1.0 sections. An
// earlier -finish may have copied it over AMQP 1.0, and the node then shows the bare value.
const encodedType = "amqp-1.0"

// findResumePoint compares the last copied message with the source's.
func (r *RabbitMQ) findResumePoint(ctx context.Context, q *rabbitQueue) error {
	s, err := r.readStream091(ctx, q, q.resumePoint.end-1, false)
	if err != nil {
		return err
	}
	defer s.close()
	for answers := 0; answers < resumePointAnswers; {
		d, isQuiet, err := s.read(1)
		if err == nil && len(d.messages) > 0 {
			var p message.Properties
			_ = p.Parse(d.messages[0].Properties) // the reader has already parsed these properties
			if err = q.passResumePoint(&d); err != nil && string(p.Type) == encodedType {
				return errors.New("its last copied message differs, possibly only in its encoding")
			}
			return err
		}
		if err = cmp.Or(err, d.refused, ctx.Err()); err != nil {
			return err
		}
		if isQuiet {
			answers++
		}
	}
	return errShorter
}
