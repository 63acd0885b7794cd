package importer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// RabbitMQ copies definitions and streams, and moves the messages of queues.
type RabbitMQ struct {
	*Job
	Management     *url.URL    // of the source's management API, without a login
	TLS            *tls.Config // for Management; may be nil
	AMQP           string      // HOST:PORT; if empty, the listener that the API names
	AMQPTLS        *tls.Config // may be nil
	User, Password string
	Vhosts, Queues Pattern
	Definitions    bool

	source     overview
	queues     []*rabbitQueue
	batchBytes int
}

// rabbitQueue is a queue or stream of the source.
type rabbitQueue struct {
	vhost, name string
	isStream    bool
	isQuorum    bool
	before      int64 // ready messages at the source when the command began
	left        int64 // ready messages at the source when it was last asked
	moved       int64
	redelivered int64  // of the moved ones
	finished    bool   // the stream takes all writers
	busy        bool   // the stream was written at the end of its copy, or later
	consumers   uint32 // at the source when it was last asked
	wasHeld     bool   // other clients held messages when the command began

	dropsReturned bool // its delivery limit may be 0

	withheld error // why a Polylog delivered nothing from it when the command began
}

func (q *rabbitQueue) String() string { return fmt.Sprintf("'%s' in vhost '%s'", q.name, q.vhost) }

func (q *rabbitQueue) object() string {
	if q.isStream {
		return importapi.Object("stream", q.name, q.vhost)
	}
	return importapi.Object("queue", q.name, q.vhost)
}

// isDrained reports whether the source had nothing more for the queue when it was last asked.
func (q *rabbitQueue) isDrained() bool { return !q.busy && (q.isStream || q.left == 0) }

// path returns the queue's path in a management API.
func (q *rabbitQueue) path() string {
	return "/api/queues/" + url.PathEscape(q.vhost) + "/" + url.PathEscape(q.name)
}

// open returns the queues that are not left at the source.
func (r *RabbitMQ) open() []*rabbitQueue {
	return slices.DeleteFunc(slices.Clone(r.queues), func(q *rabbitQueue) bool { return r.isLeft(q.object()) })
}

const (
	// followedMax bounds the queues of Follow, each of which has a connection to the source.
	followedMax = 1000
	// batchesBytes bounds the messages that all queues have on their way, unless one message is larger.
	batchesBytes, batchMax = 32 << 20, 4 << 20
)

// Run imports. The summary may come with an error.
func (r *RabbitMQ) Run(ctx context.Context) (Summary, error) {
	if err := r.meet(ctx); err != nil {
		return nil, err
	}
	file, err := r.readDefinitions(ctx)
	if err != nil {
		return nil, err
	}
	if r.Follow && len(r.queues) > followedMax {
		return nil, fmt.Errorf("one command follows at most %d queues, and %d match; divide them with -queues", followedMax, len(r.queues))
	}
	r.checkForPolylog(ctx, file)
	// The lengths are read first, so that a wrong AMQP address changes nothing.
	if err := r.readLengths(ctx, r.queues, r.leaveQueue); err != nil {
		return nil, err
	}
	if r.DryRun {
		r.foreseeUnreadable(file)
	}
	if err := r.writeDefinitions(ctx, file); err != nil {
		return nil, err
	}
	keeping, stopKeeping := context.WithCancel(context.WithoutCancel(ctx))
	k := &keeper{ctx: keeping, slots: make(chan struct{}, calls)}
	defer k.running.Wait()
	defer stopKeeping()
	if err := r.prepare(ctx, k); err != nil {
		return nil, err
	}
	r.foresee(ctx)
	if r.DryRun {
		return r.plan(), nil
	}
	width := calls
	if r.Follow {
		width = max(len(r.queues), 1)
	}
	r.batchBytes = min(batchesBytes/width, batchMax)
	err = each(ctx, width, r.open(), r.transfer)
	if err == nil && r.Finish {
		err = r.finish(ctx)
	}
	ctx, cancel := withGrace(ctx)
	defer cancel()
	return r.summarize(ctx), err
}

func (r *RabbitMQ) transfer(ctx context.Context, q *rabbitQueue) error {
	step := r.moveQueue
	if q.isStream {
		step = r.copyStream
	} else if q.before == 0 && !r.Follow {
		return nil
	}
	return r.orLeave(ctx, q.object(), r.persist(ctx, func() error {
		err := step(ctx, q)
		if err != nil && (!isLasting(err) || errors.As(err, new(away))) { // the list of what is left has the name
			err = fmt.Errorf("%v: %w", q, err)
		}
		return err
	}))
}

func (r *RabbitMQ) leaveQueue(q *rabbitQueue, why error) { r.leave(q.object(), why) }

// readLengths asks the queues themselves, because the management API's figures lag by seconds. It
// calls refused for each queue that the source does not tell of.
func (r *RabbitMQ) readLengths(ctx context.Context, queues []*rabbitQueue, refused func(*rabbitQueue, error)) error {
	for rest := queues; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(q *rabbitQueue) bool { return q.vhost != rest[0].vhost })
		if n < 0 {
			n = len(rest)
		}
		n, err := r.readLengthsOfVhost(ctx, rest[:n], refused)
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// readLengthsOfVhost returns how many queues it has asked. A refusal closes its channel.
func (r *RabbitMQ) readLengthsOfVhost(ctx context.Context, queues []*rabbitQueue, refused func(*rabbitQueue, error)) (int, error) {
	c, err := r.dial(ctx, queues[0].vhost)
	if refusal, ok := errors.AsType[local](err); ok {
		for _, q := range queues {
			refused(q, refusal)
		}
		return len(queues), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w; -amqp names another address, and -vhosts leaves vhosts out", err)
	}
	defer c.drop()
	for i, q := range queues {
		length, err := answerOf[*wire.QueueDeclareOk](c, onlyChannel, askLength(q.name))
		if errors.As(err, new(local)) {
			refused(q, err)
			return i + 1, nil
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, fmt.Errorf("%v: %w", q, err)
		}
		q.consumers = length.ConsumerCount
		if q.left = int64(length.MessageCount); length.ConsumerCount > 0 && !q.isStream && q.moved == 0 {
			r.warnOnce("%v has consumers at the source, which get some of its messages", q)
		}
	}
	return len(queues), c.close()
}

// prepare checks that the node takes each queue's messages before the first one leaves the source, and
// closes the streams to other writers.
func (r *RabbitMQ) prepare(ctx context.Context, k *keeper) error {
	return each(ctx, calls, r.queues, func(ctx context.Context, q *rabbitQueue) (err error) {
		q.before = q.left
		switch {
		case r.isLeft(q.object()):
		case q.isStream:
			_, err = r.openStream(ctx, q)
		case q.withheld != nil && q.left > 0 && !r.Follow:
			r.leaveQueue(q, q.withheld)
		default:
			var answer importapi.Stored
			if answer, err = r.checkQueue(ctx, q); err == nil {
				r.Total.Add(q.before)
			}
			if answer.Expires > 0 {
				k.keep(r, q, time.Duration(answer.Expires)*time.Millisecond)
			}
		}
		if r.DryRun && r.Definitions && hasStatus(err, http.StatusNotFound) {
			return nil // the definitions would declare the queue
		}
		return r.orLeave(ctx, q.object(), err)
	})
}

// finish opens the streams, if the source has nothing more for any queue or stream that is not
// left there.
func (r *RabbitMQ) finish(ctx context.Context) error {
	if err := pause(ctx, quietTime); err != nil {
		return err
	}
	// This comes first, so that the next steps see the messages of a transaction that ends meanwhile.
	if err := r.leaveHeldUp(ctx); err != nil {
		return err
	}
	// A stream's length does not tell whether the stream was written since its copy ended.
	if err := r.eachStream(ctx, r.checkCopied); err != nil {
		return fmt.Errorf("nothing was finished: %w", err)
	}
	if err := r.readLengths(ctx, r.open(), r.leaveQueue); err != nil {
		return err
	}
	r.warnOfUnacknowledged(ctx)
	if busy := slices.DeleteFunc(r.open(), (*rabbitQueue).isDrained); len(busy) > 0 {
		for _, q := range busy[1:] {
			r.warnOnce("%v still gets messages at the source", q)
		}
		return fmt.Errorf("nothing was finished: %v still gets messages at the source; stop its publishers, or name it in -except-queues", busy[0])
	}
	return r.eachStream(ctx, func(ctx context.Context, q *rabbitQueue) error {
		state, err := r.openStream(ctx, q)
		if err == nil {
			state, err = r.End(ctx, q.vhost, q.name, state.Ends)
		}
		q.finished = state.Finished
		return err
	})
}

// eachStream persists in a step for each stream that is not left at the source.
func (r *RabbitMQ) eachStream(ctx context.Context, step func(context.Context, *rabbitQueue) error) error {
	return each(ctx, calls, r.open(), func(ctx context.Context, q *rabbitQueue) error {
		if !q.isStream {
			return nil
		}
		return r.orLeave(ctx, q.object(), r.persist(ctx, func() error { return step(ctx, q) }))
	})
}

func (r *RabbitMQ) plan() Summary {
	rows := Summary{{"VHOST", "QUEUE", "MESSAGES", "WOULD BE"}}
	for _, q := range r.queues {
		action := "moved"
		if r.isLeft(q.object()) {
			action = leftState
		} else if q.isStream {
			action = "copied with their offsets"
		}
		rows = append(rows, []any{q.vhost, q.name, q.left, action})
	}
	return rows
}

// summarize lists the streams, and the queues that have had messages. It shows "?" for what a side
// cannot tell now.
func (r *RabbitMQ) summarize(ctx context.Context) Summary {
	r.queues = slices.DeleteFunc(r.queues, func(q *rabbitQueue) bool { return !q.isStream && q.before+q.moved+q.left == 0 })
	refused := map[*rabbitQueue]bool{}
	counted := r.readLengths(ctx, r.queues, func(q *rabbitQueue, _ error) { refused[q] = true }) == nil
	rows := Summary{{"VHOST", "QUEUE", "AT SOURCE BEFORE", "AT SOURCE NOW", "TAKEN NOW", "PERHAPS TWICE", "HERE NOW", "STATE"}}
	for _, q := range r.queues {
		var left, here any = "?", "?"
		if counted && !refused[q] {
			left = q.left
		}
		var queue struct{ Messages int64 }
		if r.get(ctx, q.path(), &queue) == nil {
			here = queue.Messages
		}
		state := "queue"
		if r.isLeft(q.object()) {
			state = leftState
		} else if q.isStream {
			state = "stream, " + stateName(q.finished)
		}
		rows = append(rows, []any{q.vhost, q.name, q.before, left, q.moved, q.redelivered, here, state})
	}
	return rows
}

// get asks the node.
func (r *RabbitMQ) get(ctx context.Context, path string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	text, err := r.Call(ctx, http.MethodGet, path, nil)
	if err == nil && json.Unmarshal(text, answer) != nil {
		err = errors.New("the answer at -http is not that of a Polylog")
	}
	return err
}
