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

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// RabbitMQ copies definitions and streams, and moves the messages of queues.
type RabbitMQ struct {
	*importer.Job
	Joining
	Management     *url.URL    // the source's management API, without credentials
	TLS            *tls.Config // for Management; may be nil
	AMQP           string      // HOST:PORT; if empty, the listener that the API reports
	AMQPTLS        *tls.Config // may be nil
	User, Password string
	Vhosts, Queues importer.Pattern
	Definitions    bool
	ReadBy         string // the protocols over which messages are read; if empty, it depends on the source
	// IgnoresRetained lets Finish succeed although the source may hold retained MQTT messages.
	IgnoresRetained bool

	source          overview
	cluster         *rabbitnodes.Cluster // nil if the source is Polylog
	isTenant        bool                 // the user is not an administrator; see hosted.go
	hidesParameters bool                 // the user is not a policymaker either
	hasExported     bool
	trustsExport    bool // the first export had everything in the lists; see listings.go
	listenersHere   []listener
	cancelsHere     bool // a consumer timeout cancels the consumer at the node
	backendsHere    loginBackends
	addresses       *addresses // nil if the source reports connection names
	queues          []*rabbitQueue
	unread          []*rabbitQueue     // the selected queues whose messages stay at the source
	defined         map[[2]string]bool // all queues of the definitions, by vhost and name

	queueTurns *turns
	ownTurns   *turns // limits the dedicated connections of streams, and of followed queues that cannot share one
	shared     *amqpclient.Pool
	lender     *lender
}

type rabbitQueue struct {
	vhost, name string
	isStream    bool
	isQuorum    bool
	isDelay     bool  // both brokers dead-letter its messages after the same TTL, so it empties by itself
	before      int64 // ready messages at the source when the importer started
	left        int64 // ready messages at the source at the last poll
	moved       int64
	redelivered int64  // number of moved messages that had the redelivered flag
	finished    bool   // the stream is open to all writers
	busy        bool   // the stream was written to at or after the end of its copy
	hasRequests bool   // one of its messages had a reply-to
	hasCC       bool   // one of its messages had a CC header that could route it again
	isFederated bool   // one of its messages came through federation
	consumers   uint32 // consumers at the source at the last poll

	deliveryLimit  int64          // the lowest delivery limit that the queue may have
	known          []sighting     // the queue's first messages, which the import has inspected and requeued
	hasProxyQueues bool           // the last inspection found equal bodies from both protocols
	suspects       int            // number of upcoming messages that may include one that the source cannot convert
	ownReturns     map[uint32]int // the messages that only the import has requeued, by bodySum

	withheld  error     // why the import gets no messages from the queue, as known when the importer started
	otherExit string    // how else messages leave the queue at the source, if the source reports that
	served    time.Time // when the source last delivered from the queue, or had nothing to deliver

	// These fields apply to a stream.
	progress    streamProgress
	resumePoint resumePoint
	retention   map[string]float64 // its limits at the source; see queueFacts.retention

	// These fields schedule the queue's turns (turns.go, channels.go).
	isUrgent   bool // the queue has a short TTL at the source
	isSuspect  bool // the queue was on a shared connection that the source has closed
	wasFull    bool // the queue gave up its turn because it was full here, and has stored nothing since
	isResting  atomic.Bool
	woken      chan struct{}
	visitEvery time.Duration // 0 if the queue does not expire at the source
	visited    time.Time     // when the import last consumed from the queue
}

func (q *rabbitQueue) String() string { return fmt.Sprintf("'%s' in vhost '%s'", q.name, q.vhost) }

func (q *rabbitQueue) object() string {
	if q.isStream {
		return importapi.Object("stream", q.name, q.vhost)
	}
	return importapi.Object("queue", q.name, q.vhost)
}

// isDrained reports whether the queue was empty at the source at the last poll.
func (q *rabbitQueue) isDrained() bool { return !q.busy && (q.isStream || q.left == 0) }

func (q *rabbitQueue) path() string {
	return "/api/queues/" + url.PathEscape(q.vhost) + "/" + url.PathEscape(q.name)
}

// open returns the queues that are not skipped.
func (r *RabbitMQ) open() []*rabbitQueue {
	return slices.DeleteFunc(slices.Clone(r.queues), func(q *rabbitQueue) bool { return r.IsLeft(q.object()) })
}

// batchBytes limits the size of a queue's messages in flight, unless a single message is larger.
const batchBytes = 4 << 20

// Run performs the import. It may return both a summary and an error.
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
	if err := r.checkMQTT(ctx); err != nil {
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
	if err := cmp.Or(r.leaveUnavailable(ctx), r.checkForPolylog(ctx), r.findMigrated(ctx, file)); err != nil {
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
	r.shared = amqpclient.NewPool(r.dialer(), r.channelsAllowed(file), sharedBytes)
	r.warnOfFederation(file)
	if err := r.skipNameConflicts(ctx, file); err != nil {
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
	if err := r.checkResumePoints(ctx); err != nil {
		return nil, err
	}
	err = r.transferUntilLoop(ctx, file, k)
	transferred := time.Now()
	if err == nil && !r.Follow {
		err = cmp.Or(r.leaveUnavailable(ctx), r.leaveShortQueues(ctx), r.leaveShortStreams(ctx, began), r.leaveUnread(ctx))
	}
	if err == nil && r.Finish {
		if err = r.finish(ctx, transferred); err == nil {
			err = r.namePausedLinks(ctx, file)
		}
	}
	ctx, cancel := importer.WithGrace(ctx)
	defer cancel()
	r.warnOfLateFederation(ctx)
	if r.Follow {
		_ = r.leaveUnread(ctx) // the source may be down, and -finish checks again
	}
	return r.summarize(ctx), err
}

// transferAll transfers all queues and streams. With Follow, it calls onDefinitions whenever it has
// reread the definitions.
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
		if err != nil && (!importer.IsPermanent(err) || errtype.Is[importer.Away](err)) { // the list of skipped objects names the queue
			err = fmt.Errorf("%v: %w", q, err)
		}
		return err
	}))
}

func (r *RabbitMQ) leaveQueue(q *rabbitQueue, why error) { r.Leave(q.object(), why) }

// readLengths queries the queues over AMQP, because the management API's counts lag by seconds. It
// calls refused for each queue that the source does not report.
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

// readLengthsOfVhost reads the lengths of one vhost's queues, and returns how many it has queried.
// A refusal closes its channel.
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

// prepare checks that the node accepts each queue's messages before the first one leaves the
// source, and closes the streams to other writers.
func (r *RabbitMQ) prepare(ctx context.Context, k *keeper) error {
	return importer.Each(ctx, importer.Calls, r.queues, func(ctx context.Context, q *rabbitQueue) (err error) {
		q.before = q.left
		switch {
		case r.IsLeft(q.object()):
		case q.isStream:
			_, err = r.openStream(ctx, q)
		case q.withheld != nil && q.left > 0 && !r.Follow:
			r.leaveQueue(q, q.withheld)
		default:
			var answer importapi.Stored
			if answer, err = r.checkQueue(ctx, q, r.DryRun); err == nil {
				r.Total.Add(q.before)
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

// finish opens the streams to all writers, if the source has no more messages for any queue or
// stream that is not skipped.
func (r *RabbitMQ) finish(ctx context.Context, transferred time.Time) error {
	if err := tick.Sleep(ctx, importer.QuietTime); err != nil {
		return err
	}
	// This comes first, so that the next steps see the messages of a transaction that ends meanwhile.
	if err := r.leaveHeldUp(ctx); err != nil {
		return err
	}
	// This comes before reading the lengths, which then include the messages that a consumer requeues
	// meanwhile.
	if err := r.leaveUnacknowledged(ctx, transferred); err != nil {
		return err
	}
	// A consumer may also have requeued messages to a queue that the import does not read.
	if err := r.leaveUnread(ctx); err != nil {
		return err
	}
	// A stream's length does not show whether it was written to since its copy ended.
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
		if err == nil && !state.Finished {
			err = r.checkRetention(ctx, q)
		}
		if err == nil {
			state, err = r.End(ctx, q.vhost, q.name, state.Ends)
		}
		q.finished = state.Finished
		return err
	})
}

// eachStream runs a step, with retries, for each stream that is not skipped.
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

// summarize lists the streams, and the queues that have had messages. It shows "?" for a value that
// a broker cannot report now.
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
