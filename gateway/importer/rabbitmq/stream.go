package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const streamOffset = "x-stream-offset"

// openStream closes a stream of the node to other writers, and returns its import state.
func (r *RabbitMQ) openStream(ctx context.Context, q *rabbitQueue) (state importapi.State, err error) {
	// Without this check the node would create a topic that lacks the stream's arguments.
	if err := r.Get(ctx, q.path(), new(struct{})); err != nil {
		return state, err
	}
	requested := importapi.Topic{Name: q.name, Partitions: 1, IsStream: true}
	if requested.Source, err = r.streamSource(ctx, q); err != nil {
		return state, err
	}
	err = r.Post(ctx, q.vhost, fmt.Sprintf("topic?dry_run=%t", r.DryRun), requested, &state)
	q.finished = state.Finished
	q.progress.noteFinished(state.Finished)
	return state, err
}

// firstOffset returns the offset of the first message that readStream gets, or -1 if there is none.
// AMQP has no other way to ask for a stream's end.
func (r *RabbitMQ) firstOffset(ctx context.Context, q *rabbitQueue, from int64, last bool) (int64, error) {
	s, err := r.readStream(ctx, q, from, last)
	if err != nil {
		return 0, err
	}
	defer s.close()
	for answers := 0; answers < quietAnswers && ctx.Err() == nil; {
		d, isQuiet, err := s.read(1)
		if len(d.messages) > 0 && err == nil {
			return d.messages[0].Offset, nil
		}
		if err = cmp.Or(err, d.refused); err != nil {
			return 0, err
		}
		if isQuiet {
			answers++
		}
	}
	return -1, ctx.Err()
}

// checkCopied looks for a message at the source beyond the end of a stream's copy.
func (r *RabbitMQ) checkCopied(ctx context.Context, q *rabbitQueue) error {
	state, err := r.openStream(ctx, q)
	if err != nil {
		return err
	}
	first, err := r.firstOffset(ctx, q, state.Ends[0], false)
	switch {
	case err != nil || first < state.Ends[0]:
	case !state.Finished:
		q.busy = true
	case r.Finish:
		r.leaveQueue(q, errors.New("it "+importer.WrittenLate+", and -except-queues excludes it"))
	default:
		r.WarnOnce("%v %s", q, importer.WrittenLate)
	}
	return err
}

const (
	// quietAnswers is how many empty responses the source must give before a stream counts as fully
	// read.
	quietAnswers = 2
	// resumePointAnswers is how many empty responses show that the source no longer has the last
	// copied message.
	resumePointAnswers = 6
	// busyTime is how long a stream is read beyond the end that it had at the start.
	busyTime = 5 * time.Second
)

// copyStream copies up to the stream's end, or with Follow all messages that arrive.
func (r *RabbitMQ) copyStream(ctx context.Context, q *rabbitQueue) error {
	state, err := r.openStream(ctx, q)
	if err != nil {
		return err
	}
	if state.Finished && !r.Both {
		return r.checkCopied(ctx, q)
	}
	next, last := state.Ends[0], int64(-1)
	if !r.Follow {
		if last, err = r.firstOffset(ctx, q, 0, true); err != nil { // the offset at which the newest chunk begins
			return err
		}
		r.Total.Add(max(last-next, 0))
	}
	from := next
	if r.hasResumePoint(q, next) {
		if err := r.readResumePoint(ctx, q, next); err != nil {
			return err
		}
		from--
	}
	s, err := r.readStream(ctx, q, from, false)
	if err != nil {
		return err
	}
	defer s.close()
	return r.copyFrom(ctx, s, q, next, last)
}

// copyFrom copies from the offset next. Without Follow it ends soon after the offset last.
func (r *RabbitMQ) copyFrom(ctx context.Context, s streamReader, q *rabbitQueue, next, last int64) error {
	isAtResumePoint := r.hasResumePoint(q, next)
	var reached time.Time
	for answers, began := 0, time.Now(); ctx.Err() == nil; {
		asked := time.Now()
		d, isQuiet, err := s.read(batchBytes)
		if err == nil && isAtResumePoint && len(d.messages) > 0 {
			isAtResumePoint, err = false, q.passResumePoint(&d)
		}
		if err == nil && !isAtResumePoint {
			q.progress.note(asked, len(d.messages), isQuiet)
		} else if err == nil && answers >= resumePointAnswers {
			q.progress.noteFailure(errShorter)
			r.WarnOnce("%v: %v", q, errShorter)
		}
		if err == nil && len(d.messages) > 0 && q.finished { // the stream's offsets now belong to local publishers
			r.WarnOnce("%v %s", q, importer.WrittenLate)
			return nil
		}
		if err == nil && len(d.messages) > 0 {
			answers = 0
			next, err = r.storeStreamed(ctx, s, q, next, &d)
		} else if isQuiet {
			answers++
		}
		if err = cmp.Or(withAdvice(err, q), d.refused); err != nil {
			return err
		}
		// Until the source responds, a message may be in flight, and each new turn would restart its
		// transfer.
		if isHeard := isQuiet && (!isAtResumePoint || answers > resumePointAnswers) || len(d.messages) > 0; r.Follow && isHeard && r.ownTurns.isWanted(began, isQuiet) {
			return errGaveWay
		}
		if next <= last || r.Follow {
			continue
		}
		if reached.IsZero() {
			reached = time.Now()
		}
		if q.busy = len(d.messages) > 0 && time.Since(reached) > busyTime; q.busy || answers >= quietAnswers {
			return nil
		}
	}
	return ctx.Err()
}

// storeStreamed stores a stream's messages, and returns the stream's new end offset.
func (r *RabbitMQ) storeStreamed(ctx context.Context, s streamReader, q *rabbitQueue, next int64, d *deliveries) (int64, error) {
	first, n := d.messages[0].Offset, len(d.messages)
	if first < next {
		return 0, importer.Permanentf("the source continues at offset %d, and the stream here at %d: they are not the same stream", first, next)
	}
	request := importapi.Messages{Queue: q.name, From: next, HasSections: d.hasSections, Messages: d.messages}
	if err := r.Post(ctx, q.vhost, "messages", request.Encode(), nil); err != nil {
		return 0, err
	}
	q.moved += int64(n)
	q.progress.copied.Add(int64(n))
	r.Done.Add(int64(n))
	q.resumePoint = resumePointOf(d.messages[n-1])
	if next == 0 { // the source's stream may begin at a later offset
		next = first
	}
	end := d.messages[n-1].Offset + 1
	if end-next > int64(n) && r.source.Product != polylog { // a Polylog source has offset gaps where transactions end
		r.leaveQueue(q, fmt.Errorf("%d of the offsets from %d to %d have no message: %w", end-next-int64(n), next, end-1, errSkipped))
	}
	return end, s.stored(d)
}

// takeOffset moves the offset that the source has added to the headers into m.Offset.
func takeOffset(m *importapi.Message) (err error) {
	var p message.Properties
	if err := p.Parse(m.Properties); err != nil {
		return importer.Permanentf("reading a message's properties: %v", err)
	}
	found := false
	for it := p.Headers.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) == streamOffset {
			m.Offset, found = f.Value.Int()
		}
	}
	if !found {
		return importer.Permanentf("a message lacks the header %s", streamOffset)
	}
	m.Properties, err = editHeaders(m.Properties, []string{streamOffset}, nil)
	return err
}
