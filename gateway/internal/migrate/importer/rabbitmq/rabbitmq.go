// Package rabbitmq imports definitions, queues and streams from a running RabbitMQ broker
// (docs/migrate/from-rabbitmq.md). It acknowledges a message only after the node has stored it.
//
// Start with RabbitMQ.Run. queue.go moves a queue's messages, and stream.go copies a stream.
// protocols.go chooses between amqp.go and amqp10.go for each message. With -both, joined.go
// delegates the queues to package sidebyside.
package rabbitmq

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/gateway/internal/migrate/importer"
	"github.com/polylog-broker/polylog/gateway/internal/migrate/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// RabbitMQ copies definitions and streams, and moves the messages of queues.
type RabbitMQ struct {
	*importer.Job
	Joining
	Management     *url.URL    // of the source's management API, without a login
	TLS            *tls.Config // for Management; may be nil
	AMQP           string      // HOST:PORT; if empty, the listener that the API names
	AMQPTLS        *tls.Config // may be nil
	User, Password string
	Vhosts, Queues importer.Pattern
	Definitions    bool
	ReadBy         string // the protocols by which messages are read; if empty, the source decides

	source          overview
	cluster         *rabbitnodes.Cluster // nil if the source is a Polylog
	isTenant        bool                 // the user is not an administrator; see hosted.go
	hidesParameters bool                 // the user is not a policymaker either
	hasExported     bool
	trustsExport    bool // the first export had all that the lists have; see listings.go
	listenersHere   []listener
	cancelsHere     bool // a consumer timeout cancels the consumer at the node
	backendsHere    loginBackends
	addresses       *addresses // nil if the source names its connections
	queues          []*rabbitQueue
	unread          []*rabbitQueue     // the chosen queues whose messages stay
	defined         map[[2]string]bool // all queues of the definitions, by vhost and name

	queueTurns *turns
	ownTurns   *turns // for the connections of streams, and of followed queues that cannot share one
	shared     *remote.Pool
	lender     *lender
}

// rabbitQueue is a queue or stream of the source.
type rabbitQueue struct {
	vhost, name string
	isStream    bool
	isQuorum    bool
	isDelay     bool  // both sides dead-letter its messages after the same TTL, so it empties by itself
	before      int64 // ready messages at the source when the command began
	left        int64 // ready messages at the source when it was last asked
	moved       int64
	redelivered int64  // of the moved ones
	finished    bool   // the stream takes all writers
	busy        bool   // the stream was written at the end of its copy, or later
	hasRequests bool   // one of its messages had a reply-to
	hasCC       bool   // one of its messages had a CC header that could route it again
	isFederated bool   // one of its messages had come by a federation
	consumers   uint32 // at the source when it was last asked

	deliveryLimit int64          // the lowest that it may have
	known         []sighting     // its first messages, which the import has looked at and returned
	hasTwins      bool           // the last look has found equal bodies from both protocols
	suspects      int            // so many of its next messages may include one that the source cannot convert
	ownReturns    map[uint32]int // by bodySum, the messages that nobody but the import has returned

	withheld  error     // why the import gets nothing from it, as known when the command began
	otherExit string    // by what else messages leave it at the source, if the source tells
	served    time.Time // when the source last delivered from it, or had nothing

	// These are of a stream.
	progress streamProgress
	seam     seam

	// These are for its turns (turns.go, channels.go).
	isUrgent   bool // it has a short TTL at the source
	isSuspect  bool // it was on a shared connection that the source has closed
	wasFull    bool // it has given way because it was full here, and has stored nothing since
	isResting  atomic.Bool
	woken      chan struct{}
	visitEvery time.Duration // 0 if it does not expire at the source
	visited    time.Time     // when it last had the import as a consumer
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
	return slices.DeleteFunc(slices.Clone(r.queues), func(q *rabbitQueue) bool { return r.IsLeft(q.object()) })
}

// batchBytes bounds the messages that a queue has on their way, unless one message is larger.
const batchBytes = 4 << 20

// Run imports. The summary may come with an error.
func (r *RabbitMQ) Run(ctx context.Context) (importer.Summary, error) {
	began := time.Now()
	if err := r.awaitSides(ctx); err != nil {
		return nil, err
	}
	if err := r.checkTags(ctx); err != nil {
		return nil, err
	}
	if err := r.findNodes(ctx); err != nil {
		return nil, err
	}
	if r.source.HasNoStatistics {
		r.addresses = new(addresses)
	}
	if r.DryRun {
		r.survey(ctx)
		r.surveyQueues(ctx)
	}
	switch {
	case r.Both:
		return r.runBoth(ctx)
	case !r.Finish:
		r.newBridge(0) // for checkLinks
		return r.runOneWay(ctx, began)
	case r.There != nil:
		return r.giveUp(ctx)
	}
	return r.runFinish(ctx, began)
}

func (r *RabbitMQ) runOneWay(ctx context.Context, began time.Time) (importer.Summary, error) {
	file, err := r.readDefinitions(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(r.leaveUnavailable(ctx), r.checkForPolylog(ctx)); err != nil {
		return nil, err
	}
	// The lengths are read first, so that a wrong AMQP address changes nothing.
	if err := r.readLengths(ctx, r.available(), r.leaveQueue); err != nil {
		return nil, err
	}
	if !r.wasJoined { // otherwise the node keeps such links waiting
		if err := r.checkLinks(ctx, file); err != nil {
			return nil, err
		}
	}
	if r.DryRun {
		r.foreseeUnreadable(file)
	}
	r.shared = remote.NewPool(r.dialer(), r.channelsAllowed(file), sharedBytes)
	r.warnOfFederation(file)
	if err := r.leaveMisfits(ctx, file); err != nil {
		return nil, err
	}
	if err := r.writeDefinitions(ctx, file); err != nil {
		return nil, err
	}
	keeping, stopKeeping := context.WithCancel(context.WithoutCancel(ctx))
	k := &keeper{ctx: keeping, slots: make(chan struct{}, importer.Calls)}
	defer k.running.Wait()
	defer stopKeeping()
	if err := r.prepare(ctx, k); err != nil {
		return nil, err
	}
	if err := r.foresee(ctx); err != nil {
		return nil, err
	}
	if r.DryRun {
		return r.plan(), r.leaveUnread(ctx)
	}
	if err := r.checkSeams(ctx); err != nil {
		return nil, err
	}
	err = r.transferUntilLoop(ctx, file, k)
	transferred := time.Now()
	if err == nil && !r.Follow {
		err = cmp.Or(r.leaveUnavailable(ctx), r.leaveShortQueues(ctx), r.leaveShortStreams(ctx, began), r.leaveUnread(ctx))
	}
	if err == nil && r.Finish {
		if err = r.finish(ctx, transferred); err == nil {
			err = r.startLinks(ctx, file)
		}
	}
	ctx, cancel := importer.WithGrace(ctx)
	defer cancel()
	r.warnOfLateFederation(ctx)
	if r.Follow {
		_ = r.leaveUnread(ctx) // the source may be away, and -finish asks again
	}
	return r.summarize(ctx), err
}

// checkNode returns an error if the node would damage what only AMQP 1.0 can say of a message.
func (r *RabbitMQ) checkNode(a importapi.Abilities) error {
	if r.ReadBy == ReadBy091 || a.KeepsSections {
		return nil
	}
	return importer.Lastingf("the node at -http is too old to import by AMQP 1.0; upgrade it, or use -read-by %s", ReadBy091)
}

// transferAll calls onDefinitions whenever Follow has read them anew.
func (r *RabbitMQ) transferAll(ctx context.Context, file definitions, k *keeper, onDefinitions definitionsFunc) error {
	r.ownTurns, r.lender = newTurns(turnsMax), &lender{turns: newTurns(lenderMax), dial: r.dial10}
	defer r.lender.close()
	var watched atomic.Pointer[[]*rabbitQueue]
	watched.Store(new(r.open()))
	ctx, stop := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop(nil)
	running.Go(func() { r.watch(ctx, &watched) })
	if !r.Follow {
		r.queueTurns = newTurns(turnsMax)
		return importer.Each(ctx, 2*turnsMax, r.open(), r.transfer)
	}
	r.queueTurns = newTurns(channelsMax)
	start := func(queues []*rabbitQueue) {
		watched.Store(new(r.open()))
		for _, q := range queues {
			running.Go(func() {
				if len(queues) > fewQueues && q.before == 0 && q.visitEvery == 0 && !q.isUrgent && q.rest(ctx, false) != nil {
					return
				}
				if err := r.transfer(ctx, q); err != nil {
					stop(err)
				}
			})
		}
	}
	start(r.open())
	r.newNewcomers(file, k).run(ctx, start, onDefinitions)
	return context.Cause(ctx)
}

func (r *RabbitMQ) transfer(ctx context.Context, q *rabbitQueue) error {
	step := r.moveQueue
	if q.isStream {
		step = r.copyStream
	} else if q.before == 0 && !r.Follow {
		return nil
	}
	return r.OrLeave(ctx, q.object(), r.Persist(ctx, func() error {
		err := r.inTurns(ctx, q, step)
		q.progress.noteFailure(err)
		if err != nil && (!importer.IsLasting(err) || errtype.Is[importer.Away](err)) { // the list of what is left has the name
			err = fmt.Errorf("%v: %w", q, err)
		}
		return err
	}))
}

func (r *RabbitMQ) leaveQueue(q *rabbitQueue, why error) { r.Leave(q.object(), why) }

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
	if refusal, ok := errors.AsType[importer.Local](err); ok {
		for _, q := range queues {
			refused(q, refusal)
		}
		return len(queues), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w; -amqp names another address, and -vhosts excludes vhosts", err)
	}
	defer c.Drop()
	for i, q := range queues {
		length, err := answerOf[*wire.QueueDeclareOk](c, askLength(q.name))
		if errtype.Is[importer.Local](err) {
			refused(q, err)
			return i + 1, nil
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, fmt.Errorf("%v: %w", q, err)
		}
		q.consumers, q.left = length.ConsumerCount, int64(length.MessageCount)
		if q.consumers > 0 && !q.isStream && q.moved == 0 && q.withheld == nil {
			q.otherExit = "consumers"
			r.WarnOnce("%v has consumers at the source, which get some of its messages", q)
		}
	}
	return len(queues), c.close()
}

// prepare checks that the node takes each queue's messages before the first one leaves the source,
// and closes the streams to other writers.
func (r *RabbitMQ) prepare(ctx context.Context, k *keeper) error {
	return importer.Each(ctx, importer.Calls, r.queues, func(ctx context.Context, q *rabbitQueue) (err error) {
		q.before = q.left
		switch {
		case r.IsLeft(q.object()):
		case q.isStream:
			var state importapi.State
			if state, err = r.openStream(ctx, q); err == nil {
				err = r.checkNode(state.Abilities)
			}
		case q.withheld != nil && q.left > 0 && !r.Follow:
			r.leaveQueue(q, q.withheld)
		default:
			var answer importapi.Stored
			if answer, err = r.checkQueue(ctx, q, r.DryRun); err == nil {
				r.Total.Add(q.before)
				err = r.checkNode(answer.Abilities)
			}
			if answer.Expires > 0 {
				k.keep(r, q, time.Duration(answer.Expires)*time.Millisecond)
			}
		}
		if r.DryRun && r.Definitions && importer.HasStatus(err, http.StatusNotFound) {
			return nil // the definitions would declare the queue
		}
		if !r.Definitions && importer.HasStatus(err, http.StatusNotFound) {
			err = fmt.Errorf("%w; declare it here, or name it in -except-queues", err)
		}
		return r.OrLeave(ctx, q.object(), err)
	})
}

// finish opens the streams, if the source has nothing more for any queue or stream that is not
// left there.
func (r *RabbitMQ) finish(ctx context.Context, transferred time.Time) error {
	if err := tick.Sleep(ctx, importer.QuietTime); err != nil {
		return err
	}
	// This comes first, so that the next steps see the messages of a transaction that ends meanwhile.
	if err := r.leaveHeldUp(ctx); err != nil {
		return err
	}
	// This comes before the lengths, which then have the messages that a consumer returns meanwhile.
	if err := r.leaveUnacknowledged(ctx, transferred); err != nil {
		return err
	}
	// A queue that the import does not read may have got such a message back too.
	if err := r.leaveUnread(ctx); err != nil {
		return err
	}
	// A stream's length does not tell whether the stream was written since its copy ended.
	if err := r.eachStream(ctx, r.checkCopied); err != nil {
		return fmt.Errorf("nothing was finished: %w", err)
	}
	if err := r.readLengths(ctx, r.open(), r.leaveQueue); err != nil {
		return err
	}
	if err := r.checkAvailable(ctx); err != nil {
		return fmt.Errorf("nothing was finished: %w", err)
	}
	if err := r.leaveDelayed(ctx); err != nil {
		return err
	}
	if busy := slices.DeleteFunc(r.open(), (*rabbitQueue).isDrained); len(busy) > 0 {
		for _, q := range busy[1:] {
			r.WarnOnce("%v still gets messages at the source", q)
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
	return importer.Each(ctx, importer.Calls, r.open(), func(ctx context.Context, q *rabbitQueue) error {
		if !q.isStream {
			return nil
		}
		return r.OrLeave(ctx, q.object(), r.Persist(ctx, func() error { return step(ctx, q) }))
	})
}

func (r *RabbitMQ) plan() importer.Summary {
	rows := importer.Summary{{"VHOST", "QUEUE", "MESSAGES", "WOULD BE"}}
	for _, q := range r.queues {
		action := "moved"
		if r.IsLeft(q.object()) {
			action = importer.LeftState
		} else if q.isStream {
			action = "copied with their offsets"
		}
		rows = append(rows, []any{q.vhost, q.name, q.left, action})
	}
	return rows
}

// summarize lists the streams, and the queues that have had messages. It shows "?" for what a side
// cannot tell now.
func (r *RabbitMQ) summarize(ctx context.Context) importer.Summary {
	r.queues = slices.DeleteFunc(r.queues, func(q *rabbitQueue) bool { return !q.isStream && q.before+q.moved+q.left == 0 })
	refused := map[*rabbitQueue]bool{}
	counted := r.readLengths(ctx, r.queues, func(q *rabbitQueue, _ error) { refused[q] = true }) == nil
	rows := importer.Summary{{"VHOST", "QUEUE", "AT SOURCE BEFORE", "AT SOURCE NOW", "TAKEN NOW", "PERHAPS TWICE", "HERE NOW", "STATE"}}
	for _, q := range r.queues {
		var left, here any = "?", "?"
		if counted && !refused[q] {
			left = q.left
		}
		var queue queueHere
		if r.Get(ctx, q.path(), &queue) == nil {
			here = queue.Messages
			r.checkKept(q, queue)
		}
		state := "queue"
		if r.IsLeft(q.object()) {
			state = importer.LeftState
		} else if q.isStream {
			state = "stream, " + importer.StateName(q.finished)
		}
		rows = append(rows, []any{q.vhost, q.name, q.before, left, q.moved, q.redelivered, here, state})
	}
	return rows
}
