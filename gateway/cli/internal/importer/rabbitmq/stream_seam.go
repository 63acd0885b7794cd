package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/polylog-broker/polylog/gateway/cli/internal/importer"
	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A stream that is deleted and declared again at the source gives its offsets to other messages,
// and RabbitMQ tells no id of it. So with -both each reading begins with the last copied message.

// seam is the last message of a stream's copy.
type seam struct {
	end     int64 // its offset plus one
	sum     uint32
	isKnown bool // false if retention has removed it here
}

var (
	errDeleted = errors.New("the source has deleted the stream that was copied; " +
		"delete the copy and restart the command, or open it with `polylog import end`")
	errShorter = fmt.Errorf("the source lacks its last copied message: %w", errDeleted)
)

// seamOf sums what both protocols show alike. Many messages may have one body.
func seamOf(m importapi.Message) seam {
	var p message.Properties
	_ = p.Parse(m.Properties) // the node has taken them, or will refuse them
	marks := fmt.Appendf(nil, "%q %q %d", p.MessageID, p.CorrelationID, p.Timestamp)
	return seam{m.Offset + 1, crc32.Update(crc32.ChecksumIEEE(m.Body), crc32.IEEETable, marks), true}
}

// hasSeam reports whether the reading of a stream begins one message before the end of its copy.
func (r *RabbitMQ) hasSeam(q *rabbitQueue, end int64) bool { return r.Both && !q.finished && end > 0 }

// readSeam asks the node for the message before an offset, unless this process has copied it.
func (r *RabbitMQ) readSeam(ctx context.Context, q *rabbitQueue, end int64) error {
	if q.seam.end == end {
		return nil
	}
	ch, err := r.bridge.Here.Dialer.Open(ctx, q.vhost)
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
				q.seam = seamOf(m)
				return nil
			}
			break
		}
		if isQuiet {
			answers++
		}
	}
	q.seam = seam{end: end}
	return nil
}

// passSeam checks the first messages of a reading, and takes the one out that is copied already.
// Retention may have removed that one at the source.
func (q *rabbitQueue) passSeam(d *deliveries) error {
	m := d.messages[0]
	if m.Offset < q.seam.end-1 || m.Offset == q.seam.end-1 && q.seam.isKnown && seamOf(m) != q.seam {
		return importer.Lastingf("the source has other messages at its offsets: %w", errDeleted)
	}
	if m.Offset < q.seam.end {
		d.messages = d.messages[1:]
	}
	return nil
}
