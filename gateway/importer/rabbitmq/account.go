package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/importer/sidebyside"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/tick"
)

// An import exits with status 0 only if it can account for all messages that the source has
// counted. This file checks for the messages that no transfer has seen.

var (
	errAutoDelete = errors.New("cancelling the importer's consumer would delete this auto-delete queue")
	errOfClient   = errors.New("it belongs to a connection or an MQTT session")
	errUndefined  = errors.New("it was not among the source's definitions when the command began")
)

// leaveUnread lists as skipped the selected, non-empty queues that the import does not read.
func (r *RabbitMQ) leaveUnread(ctx context.Context) error {
	counts, err := r.listQueues(ctx, countsQuery)
	if err != nil {
		return err
	}
	unread := slices.Clone(r.unread)
	for key, f := range counts {
		q := &rabbitQueue{vhost: f.Vhost, name: f.Name, isStream: f.Type == "stream", withheld: errUndefined}
		switch {
		case r.defined[key], !r.Vhosts.Matches(f.Vhost), !r.Queues.Matches(f.Name):
		case r.wasJoined && sidebyside.IsOwn(f.Name): // the last step drains the relays
		case sidebyside.IsOwn(f.Name) && !f.Exclusive:
			q.withheld, unread = errOfMigration, append(unread, q)
		case q.isStream && r.source.Product == polylog: // checkForPolylog reports the topics
		case q.isStream, r.Finish && !f.Exclusive && r.checkAllReady(f) != nil:
			r.leaveQueue(q, errUndefined)
		case !f.Exclusive:
			unread = append(unread, q)
		case r.Finish && f.Messages > 0:
			r.leaveQueue(q, fmt.Errorf("it is exclusive, and has %d messages by its last count", f.Messages))
		}
	}
	slices.SortFunc(unread, func(a, b *rabbitQueue) int { return cmp.Compare(a.vhost, b.vhost) })
	if err := r.readLengths(ctx, unread, func(*rabbitQueue, error) {}); err != nil { // such a queue may have been deleted
		return err
	}
	for _, q := range unread {
		if q.left > 0 || r.Follow && q.withheld == errUndefined {
			r.leaveQueue(q, fmt.Errorf("its %d messages stay at the source: %w", q.left, q.withheld))
		}
	}
	return nil
}

// checkDepths is the final check of -finish. A publisher that connects for each message appears in
// no list of connections, so only its messages reveal it.
func (r *RabbitMQ) checkDepths(ctx context.Context) error {
	listed, err := r.listQueues(ctx, policiesQuery)
	if err != nil {
		return err
	}
	var queues []*rabbitQueue
	for _, f := range listed {
		q := &rabbitQueue{vhost: f.Vhost, name: f.Name, withheld: errUndefined} // a new value, so that the warning about consumers is not repeated
		if r.Vhosts.Matches(f.Vhost) && r.Queues.Matches(f.Name) && f.Type != "stream" && !f.Exclusive && !r.IsLeft(q.object()) {
			queues = append(queues, q)
		}
	}
	sortQueues(queues)
	refusals := map[*rabbitQueue]error{}
	if err := r.readLengths(ctx, queues, func(q *rabbitQueue, why error) { refusals[q] = why }); err != nil {
		return err
	}
	for q, why := range refusals { // AMQP gives 404 both for a deleted queue and for one whose node is down
		if _, err := r.bridge.There.Call(ctx, http.MethodGet, q.path()+policiesQuery, nil); !importer.HasStatus(err, http.StatusNotFound) {
			r.leaveQueue(q, fmt.Errorf("its depth at the source is unknown: %w", why))
		}
	}
	var names []string
	for _, q := range queues {
		if q.left > 0 {
			names = append(names, fmt.Sprintf("%v (%d)", q, q.left))
		}
	}
	if len(names) > 0 {
		return fmt.Errorf("new messages have arrived at the source in %s; migrate their publishers, and run -finish again", importer.SomeOf(names))
	}
	return r.checkAvailable(ctx)
}

// leaveDelayed reports the delayed message exchanges that still hold messages.
func (r *RabbitMQ) leaveDelayed(ctx context.Context) error {
	var exchanges []struct {
		Name, Vhost string
		Delayed     int64 `json:"messages_delayed"`
	}
	if err := r.ask(ctx, "exchanges", &exchanges); err != nil {
		return err
	}
	for _, x := range exchanges {
		if x.Delayed > 0 && r.Vhosts.Matches(x.Vhost) {
			r.Leave(importapi.Object("exchange", x.Name, x.Vhost),
				fmt.Errorf("it holds %d delayed messages at the source; run this command again when they are due", x.Delayed))
		}
	}
	return nil
}

// leaveShortQueues reports the queues from which more messages have disappeared at the source than
// the import has taken. If the source reports a reason, that is only a warning.
func (r *RabbitMQ) leaveShortQueues(ctx context.Context) error {
	queues := slices.DeleteFunc(r.open(), func(q *rabbitQueue) bool { return q.isStream || q.moved >= q.before })
	if err := r.readLengths(ctx, queues, r.leaveQueue); err != nil {
		return err
	}
	for _, q := range queues {
		missing := q.before - q.moved - q.left
		switch gone := fmt.Sprintf("%d of its %d messages are neither here nor at the source", missing, q.before); {
		case missing <= 0:
		case q.otherExit != "":
			r.WarnOnce("%v: %s, where it has %s", q, gone, q.otherExit)
		default:
			r.leaveQueue(q, errors.New(gone+": they have expired, were purged, or were over its delivery limit"))
		}
	}
	return nil
}

// queueHere is what the node's management API reports about a queue.
type queueHere struct {
	Messages, Consumers int64
	Stats               struct {
		Delivered int64 `json:"deliver_get"`
	} `json:"message_stats"`
}

// checkKept reports a queue that has fewer messages here than were imported, although it has no
// consumer.
func (r *RabbitMQ) checkKept(q *rabbitQueue, here queueHere) {
	if !q.isStream && !q.isDelay && !r.Follow && here.Messages < q.moved && here.Consumers+here.Stats.Delivered == 0 {
		r.Leave("some messages of "+q.object(), fmt.Errorf("%d were taken and %d are here: a TTL, a length limit or deduplication "+
			"has dropped or dead-lettered the others", q.moved, here.Messages))
	}
}

// streamCountLag is how long RabbitMQ may report a stale stream length.
const streamCountLag = 6 * time.Second

// errSkipped lists several possible causes, because RabbitMQ's offsets and lengths do not
// distinguish them.
var errSkipped = errors.New("that is harmless if the source has started new segments, or stream clients store their offsets there, because both occupy positions in the stream; " +
	"but messages are MISSING if a stream client has compressed them, or retention on either side has removed them. " +
	"To accept that, stop the publishers, repeat this command until it takes nothing from the stream, and open it with `polylog import end`")

// leaveShortStreams reports the streams that have fewer messages here than at the source. It skips
// a Polylog source, which delivers everything over AMQP, and whose length also counts aborted ones.
func (r *RabbitMQ) leaveShortStreams(ctx context.Context, began time.Time) error {
	streams := slices.DeleteFunc(r.open(), func(q *rabbitQueue) bool { return !q.isStream || q.finished })
	if r.source.Product == polylog || len(streams) == 0 {
		return nil
	}
	if r.source.servesStreamClients() {
		if err := tick.Sleep(ctx, time.Until(began.Add(streamCountLag))); err != nil {
			return err
		}
	}
	if err := r.readLengths(ctx, streams, r.leaveQueue); err != nil {
		return err
	}
	return r.eachStream(ctx, func(ctx context.Context, q *rabbitQueue) error {
		state, err := r.openStream(ctx, q)
		if err != nil || state.Finished || q.left <= state.Records {
			return err
		}
		if err := r.checkCopied(ctx, q); err != nil || q.busy { // the messages are new
			return err
		}
		return importer.Permanentf("its length is %d at the source and %d here: %w", q.left, state.Records, errSkipped)
	})
}
