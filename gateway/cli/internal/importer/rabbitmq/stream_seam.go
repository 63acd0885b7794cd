package rabbitmq

import (
	"context"
	"errors"
	"hash/crc32"

	"github.com/polylog-broker/polylog/gateway/cli/internal/importer"
)

// A stream that is deleted and declared again at the source gives its offsets to other messages,
// and RabbitMQ tells no id of it. So with -both each reading begins with the last copied message.

// seam is the last message of a stream's copy.
type seam struct {
	end     int64 // its offset plus one
	sum     uint32
	isKnown bool // false if retention has removed it here
}

const importAfresh = "; it was declared again there, so delete it here and restart the command"

var errShorter = errors.New("the source lacks its last copied message" + importAfresh)

func seamOf(offset int64, body []byte) seam { return seam{offset + 1, crc32.ChecksumIEEE(body), true} }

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
				q.seam = seamOf(m.Offset, m.Body)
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
	if m.Offset < q.seam.end-1 || m.Offset == q.seam.end-1 && q.seam.isKnown && seamOf(m.Offset, m.Body) != q.seam {
		return importer.Lastingf("the source has other messages at its offsets%s", importAfresh)
	}
	if m.Offset < q.seam.end {
		d.messages = d.messages[1:]
	}
	return nil
}
