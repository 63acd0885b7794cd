package importer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const streamOffset = "x-stream-offset"

// openStream closes a stream of the node to other writers, and returns how far it is.
func (r *RabbitMQ) openStream(ctx context.Context, q *rabbitQueue) (state importapi.State, err error) {
	// Without this check the node would create a topic that lacks the stream's arguments.
	if err := r.get(ctx, q.path(), new(struct{})); err != nil {
		return state, err
	}
	wish := importapi.Topic{Name: q.name, Source: "RabbitMQ cluster " + r.source.Cluster, Partitions: 1}
	err = r.post(ctx, q.vhost, fmt.Sprintf("topic?dry_run=%t", r.DryRun), wish, &state)
	q.finished = state.Finished
	return state, err
}

// readStream consumes from "last", or else from an offset.
func (r *RabbitMQ) readStream(ctx context.Context, q *rabbitQueue, from int64, last bool) (*amqpConn, error) {
	var b message.TableBuilder
	if last {
		b.Text(streamOffset, "last")
	} else {
		b.Int64(streamOffset, from)
	}
	arguments, _ := b.Table() // it is well formed
	c, err := r.dial(ctx, q.vhost)
	if err != nil {
		return nil, err
	}
	if err := c.consume(q.name, prefetch, arguments); err != nil {
		c.drop()
		return nil, err
	}
	return c, nil
}

// firstOffset returns the offset of the first message that readStream gets, or -1 if there is none.
// AMQP has no other way to ask for a stream's end.
func (r *RabbitMQ) firstOffset(ctx context.Context, q *rabbitQueue, from int64, last bool) (int64, error) {
	c, err := r.readStream(ctx, q, from, last)
	if err != nil {
		return 0, err
	}
	defer c.drop()
	var alive liveness
	for answers := 0; answers < quietAnswers && ctx.Err() == nil; {
		d, err := c.gather(1)
		if len(d.messages) > 0 {
			if err := takeOffset(&d.messages[0]); err != nil {
				return 0, err
			}
			return d.messages[0].Offset, c.close()
		}
		if err == nil {
			err = alive.check(c, q.name, &d)
		}
		if err != nil {
			return 0, err
		}
		if d.length != nil {
			answers++
		}
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	return -1, c.close()
}

const writtenLate = "was written at the source after its import was finished; those messages are NOT copied"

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
		r.leaveQueue(q, errors.New("it "+writtenLate+", and -except-queues leaves it out"))
	default:
		r.warnOnce("%v %s", q, writtenLate)
	}
	return err
}

const (
	// quietAnswers is how often an idle source must have answered before a stream counts as read.
	quietAnswers = 2
	// busyTime is how long a stream is read beyond the end that it had at the start.
	busyTime = 5 * time.Second
)

// copyStream copies up to the stream's end, or with Follow all that comes.
func (r *RabbitMQ) copyStream(ctx context.Context, q *rabbitQueue) error {
	state, err := r.openStream(ctx, q)
	if err != nil {
		return err
	}
	if state.Finished {
		return r.checkCopied(ctx, q)
	}
	next := state.Ends[0]
	last, err := r.firstOffset(ctx, q, 0, true) // where the newest chunk begins
	if err != nil {
		return err
	}
	r.Total.Add(max(last-next, 0))
	c, err := r.readStream(ctx, q, next, false)
	if err != nil {
		return err
	}
	defer c.drop()
	var alive liveness
	var reached time.Time
	for answers := 0; ctx.Err() == nil; {
		d, err := c.gather(r.batchBytes)
		if err == nil {
			err = alive.check(c, q.name, &d)
		}
		if err == nil && len(d.messages) > 0 {
			answers = 0
			next, err = r.storeStreamed(ctx, c, q, next, &d)
		} else if d.length != nil {
			answers++
		}
		if err != nil {
			return err
		}
		if next <= last || r.Follow {
			continue
		}
		if reached.IsZero() {
			reached = time.Now()
		}
		if q.busy = len(d.messages) > 0 && time.Since(reached) > busyTime; q.busy || answers >= quietAnswers {
			return c.close()
		}
	}
	return ctx.Err()
}

// storeStreamed returns the stream's new end.
func (r *RabbitMQ) storeStreamed(ctx context.Context, c *amqpConn, q *rabbitQueue, next int64, d *deliveries) (int64, error) {
	if d.messages = d.storable(); len(d.messages) == 0 {
		return 0, d.tooLarge
	}
	for i := range d.messages {
		if err := takeOffset(&d.messages[i]); err != nil {
			return 0, err
		}
	}
	if first := d.messages[0].Offset; first < next {
		return 0, lastingf("the source continues at offset %d, and the stream here at %d: they are not the same stream", first, next)
	}
	if err := r.post(ctx, q.vhost, "messages", importapi.Messages{Queue: q.name, From: next, Messages: d.messages}.Encode(), nil); err != nil {
		return 0, err
	}
	n := len(d.messages)
	q.moved += int64(n)
	r.Done.Add(int64(n))
	if d.tooLarge != nil {
		return 0, d.tooLarge
	}
	// In a stream an acknowledgement removes nothing, and only gives credit.
	return d.messages[n-1].Offset + 1, c.send(onlyChannel, &wire.BasicAck{DeliveryTag: d.tags[n-1], Multiple: true})
}

// takeOffset moves the offset that the source has added to the headers into m.Offset.
func takeOffset(m *importapi.Message) (err error) {
	var p message.Properties
	if err := p.Parse(m.Properties); err != nil {
		return lasting{fmt.Errorf("reading a message's properties: %w", err)}
	}
	var others message.TableBuilder
	found := false
	for it := p.Headers.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) == streamOffset {
			m.Offset, found = f.Value.Int()
		} else {
			others.Value(string(f.Name), f.Value)
		}
	}
	if !found {
		return lastingf("a message lacks the header %s", streamOffset)
	}
	if p.Headers, err = others.Table(); err != nil {
		return err
	}
	if p.Headers.IsEmpty() {
		p.Flags &^= message.FlagHeaders
	}
	m.Properties, err = p.AppendTo(nil)
	return err
}
