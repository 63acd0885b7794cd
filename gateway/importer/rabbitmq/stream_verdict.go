package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// stillTime is how long a stream must receive no messages before its publishers count as stopped.
const stillTime = 5 * time.Second

const oneSide = "keep its publishers and readers on one side"

// streamProgress is what a stream's reader has last learnt from the source.
type streamProgress struct {
	copied atomic.Int64

	mu             sync.Mutex
	written, quiet time.Time // when the reader last got a message, and when it last found none
	isFinished     bool
	isWrittenLate  bool
	failure        error
}

func (p *streamProgress) note(asked time.Time, messages int, isQuiet bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if messages > 0 || p.written.IsZero() {
		p.written = time.Now()
	}
	p.failure = nil
	if isQuiet {
		p.quiet = asked
	}
	p.isWrittenLate = p.isFinished && messages > 0
}

func (p *streamProgress) noteFailure(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = err
}

func (p *streamProgress) hasFinished() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isFinished
}

func (p *streamProgress) noteFinished(is bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isFinished = is
}

// judge decides whether the stream's publishers may move. left is why the import has skipped the
// stream, or nil. read is the time of the reading that the verdict is based on.
func (p *streamProgress) judge(row *importapi.Row, left error) (read time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	row.CrossedHere = p.copied.Load()
	if !p.isFinished {
		row.Flow = importapi.FlowsHere
	}
	switch {
	case errors.Is(left, errSkipped):
		row.Reason, row.Lost = "some of its offsets have no message", []importapi.Loss{{What: left.Error()}}
	case errors.Is(left, errDeleted), errors.Is(p.failure, errDeleted):
		row.Reason, row.Trouble = errDeleted.Error(), cmp.Or(left, p.failure).Error()
	case left != nil:
		row.Reason, row.Trouble = "it is not copied: "+left.Error(), left.Error()
	case p.isWrittenLate:
		row.Reason = "its readers here miss what is published at the source; " + oneSide
		row.Lost = []importapi.Loss{{What: "it " + importer.WrittenLate}}
	case p.failure != nil:
		row.Reason, row.Trouble = "it is not copied now", fmt.Sprintf("%.500s", p.failure)
	case time.Since(p.quiet) > importapi.VerdictLife && time.Since(p.written) > importapi.VerdictLife:
		row.Reason = "its messages are still being copied"
	case p.isFinished:
		row.Verdict, row.Reason = importapi.HasMoved, "it is finished, so no messages are forwarded; "+oneSide
		row.BlockRollback("it is finished, so the source lacks what was published at Polylog; drain it, and roll back all its clients together")
	case p.quiet.Sub(p.written) < stillTime:
		row.Reason = fmt.Sprintf("it has not been quiet at the source for %v; move its readers, and then stop its publishers", stillTime)
	default:
		row.Verdict, row.Reason = importapi.MayMove, "it takes publishers here after -finish"
	}
	return p.quiet
}

// judgeStreams adds a row for each chosen stream that the source has in a vhost.
func (r *RabbitMQ) judgeStreams(c *sidebyside.Comparison, rules []*rule, vhost string) {
	followed, left := map[string]*rabbitQueue{}, r.LeftObjects()
	for _, q := range r.queues {
		if q.vhost == vhost {
			followed[q.name] = q
		}
	}
	for _, stream := range rules {
		name := stream.fields.text("name")
		if stream.section != "queues" || stream.vhost != vhost || !r.Queues.Matches(name) {
			continue
		}
		row := importapi.Row{Kind: "stream", Name: name, Verdict: importapi.MustWait, Reason: "it is new, and is not copied yet"}
		if q := followed[name]; q != nil {
			delete(followed, name)
			if read := q.progress.judge(&row, left[q.object()]); row.IsClear() && !read.IsZero() && read.Before(c.Began) {
				c.Began = read
			}
		}
		c.Streams = append(c.Streams, row)
	}
	for name, q := range followed {
		if !q.progress.hasFinished() && !importer.HasStatus(left[q.object()], http.StatusNotFound) {
			c.Streams = append(c.Streams, importapi.Row{Kind: "stream", Name: name, Verdict: importapi.MustWait, Reason: errDeleted.Error()})
		}
	}
}

// warnOfStreams warns about streams. Call it once the node has reported which streams are finished.
func (r *RabbitMQ) warnOfStreams(sources upstream) {
	names := map[bool][]string{}
	var refusing []place
	for _, q := range r.open() {
		names[q.finished] = append(names[q.finished], q.String())
		if !q.finished {
			refusing = append(refusing, q.place())
		}
	}
	if open := names[false]; len(open) > 0 {
		r.WarnOnce("streams are only copied here, and refuse what is published here until -finish, so their publishers move together and last: %s",
			importer.SomeOf(open))
	}
	if exchanges := sources.exchangesBefore(refusing); len(exchanges) > 0 {
		r.WarnOnce("a message for such a stream reaches NONE of its other queues either, so move the publishers of these exchanges last: %s",
			importer.SomeOf(exchanges))
	}
	if finished := names[true]; len(finished) > 0 {
		r.WarnOnce("NOTHING is forwarded for finished streams, so migrate their publishers and consumers together: %s", importer.SomeOf(finished))
	}
}
