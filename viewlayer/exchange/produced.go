package exchange

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// recordRouter routes the records that Kafka producers write to a topic with route.exchange.
type recordRouter struct {
	route     Route
	converter message.Converter
	scratch   record.Scratch

	topic          *topic.Topic
	exchange, name []byte // name is the topic's, with the partition if route.key says so
	keyFrom        string // route.key: "key", "topic", "topic-partition" or "header"
	header         string
	text           []byte // the text form of a binary routing key, which consumers get
	isUnrouted     bool   // no binding matches the last record
	isUntyped      bool   // a queue gets the record without a content type
	missesQueues   bool   // the record reaches only its own topic, and perhaps other Kafka topics
}

var recordRouters = sync.Pool{New: func() any { return &recordRouter{scratch: record.Scratch{Limit: publish.SplitMax}} }}

// recordRouterKept is the size of the largest batch whose memory goes back to the pool.
const recordRouterKept = 2 << 20

// RouteBatch implements publish.Router. The error is a *publish.RouteError, a *publish.RecordError,
// that of publish.WriteBatch.Add or the store's, or it matches record.ErrTooLarge.
func (r *Router) RouteBatch(ctx context.Context, p *publish.Produced, to *publish.WriteBatch, nowMillis int64) ([]logstore.Condition, error) {
	rr := recordRouters.Get().(*recordRouter)
	defer func() {
		rr.route.Message, rr.route.keys = message.Published{}, nil // they point into the request
		rr.route.Publisher = nil
		if max(rr.scratch.Size(), p.Batch.Len()) <= recordRouterKept {
			recordRouters.Put(rr)
		}
	}()
	rr.begin(p.Topic, int(p.Partition))
	if len(rr.exchange) == 0 { // the default exchange can reach any queue, so check the producer's permissions
		rr.route.Publisher, _ = ctx.Value(producerKey{}).(*access.Principal)
	}
	caughtUp := p.IsCounted() // an earlier routing of the batch has caught up
	version, err := r.prepare(ctx, p, rr)
	if err != nil {
		return nil, err
	}
	it, copies, untyped := p.Batch.Iter(&rr.scratch), 0, 0
	for it.Next() {
		err := rr.routeRecord(r, &it)
		if err == nil && rr.route.Missed && len(rr.exchange) == 0 && len(rr.route.Message.RoutingKey) > 0 && !caughtUp {
			caughtUp = true // another node may have just declared the queue
			if err = p.CatchUpOnce(ctx, r.CatchUp); err == nil {
				err = rr.routeRecord(r, &it)
			}
		}
		if err != nil {
			return nil, err
		}
		if err := to.Add(rr.route.Queues, &rr.route.Message, nowMillis); err != nil {
			return nil, err
		}
		copies += len(rr.route.Queues)
		if rr.isUntyped {
			untyped++
		}
		if rr.isUnrouted && !p.IsCounted() {
			rr.noteUnrouted(r)
		} else if rr.missesQueues && !p.IsCounted() {
			p.Topic.CountUnforwarded(1)
		}
	}
	if !p.IsCounted() {
		r.CountPublished(p.Topic.Namespace, rr.exchange, int(p.Batch.Count()), copies)
		p.Topic.CountRouted(int(p.Batch.Count()))
		p.Topic.CountUntyped(untyped)
	}
	if !r.store.IsFollowing() {
		return nil, it.Err()
	}
	return []logstore.Condition{version.Unchanged()}, it.Err()
}

// noteUnrouted reports the last record to the operator, because Kafka cannot tell its producer. A
// response without an address, or to an RPC client that has left, is not a setup mistake.
func (rr *recordRouter) noteUnrouted(r *Router) {
	if m := &rr.route.Message; len(m.Exchange)+len(m.RoutingKey) > 0 && ExpectsQueue(m) {
		r.topics.NoteIncident(topic.IncidentUnrouted, rr.topic.Namespace, rr.topic.Name, 1, nil)
	}
}

func (rr *recordRouter) begin(t *topic.Topic, partition int) {
	rr.topic, rr.name = t, append(rr.name[:0], t.Name...)
	rr.exchange = append(rr.exchange[:0], t.Config[topic.ConfigRouteExchange]...)
	if string(rr.exchange) == access.DefaultExchange {
		rr.exchange = rr.exchange[:0]
	}
	rr.keyFrom, rr.header, _ = strings.Cut(t.Config[topic.ConfigRouteKey], ":")
	rr.converter.RoutedProfile, rr.converter.RoutedContentType = t.HeaderProfile(), t.ContentType()
	if t.RoutesByPartition() {
		rr.name = strconv.AppendInt(append(rr.name, '-'), int64(partition), 10)
	}
}

// prepare brings the routing table up to date, and returns its version. If the exchange is missing,
// another node may just have declared it.
func (r *Router) prepare(ctx context.Context, p *publish.Produced, rr *recordRouter) (*Version, error) {
	if r.IsOutdated(r.table.Load().version) {
		r.Refresh()
	}
	if len(rr.exchange) > 0 && rr.route.lookUp(r.table.Load(), rr.topic.Namespace, rr.exchange) == nil && !r.outlivesExchange(rr.topic) {
		if err := p.CatchUpOnce(ctx, r.CatchUp); err != nil {
			return nil, err
		}
	}
	return r.table.Load().version, nil
}

// routeRecord fills rr.route for the iterator's record, without the topic that has the record
// itself.
func (rr *recordRouter) routeRecord(r *Router, it *record.Iter) error {
	rec := it.Record()
	key, isRecordKey := rr.routingKey(rec)
	if len(rr.exchange) == 0 {
		return rr.routeAnswer(r, it, key)
	}
	if len(key) > nameMax {
		reason := fmt.Sprintf("has a routing key of %d bytes; at most %d are allowed (%s)", len(key), nameMax, topic.ConfigRouteKey)
		return &publish.RecordError{Index: it.Offset(), Reason: reason}
	}
	isText := utf8.Valid(key)
	m := rr.converter.ToPublished(rec, it.Timestamp(), !isRecordKey || !isText)
	m.Exchange, m.RoutingKey = rr.exchange, key
	if err := r.route(rr.topic.Namespace, &m, &rr.route); err != nil && isUnknown(err) && r.outlivesExchange(rr.topic) {
		rr.finish(key, isText)
		rr.isUnrouted = false // PairingProblems reports the missing exchange
		return nil
	} else if err != nil {
		return rr.explain(err, it.Offset())
	}
	rr.finish(key, isText)
	return nil
}

// routeAnswer is like routeRecord for the default exchange. An RPC client has chosen the key, so a
// bad key is not the producer's error.
func (rr *recordRouter) routeAnswer(r *Router, it *record.Iter, replyTo []byte) error {
	if len(replyTo) > nameMax {
		replyTo = nil
	}
	queue, _ := r.topics.FindBytes(rr.topic.Namespace, replyTo) // nil if it does not exist
	withKey := queue == nil || !queue.IsMQTT()                  // a key would add a level to the caller's response topic
	m := rr.converter.ToAnswer(it.Record(), it.Timestamp(), withKey, queue != nil && queue.Owner != "")
	m.RoutingKey = replyTo
	if err := r.route(rr.topic.Namespace, &m, &rr.route); leadsNowhere(err) {
		// The permission may be on a queue that another node has just declared.
		rr.route.Queues, rr.route.Missed = rr.route.Queues[:0], errtype.Is[*access.RefusedError](err)
	} else if err != nil {
		return rr.explain(err, it.Offset())
	}
	key := rr.route.Message.RoutingKey
	rr.finish(key, utf8.Valid(key))
	return nil
}

// finish gives the routed message a key that consumers can decode, and removes the record's own
// topic from the route.
func (rr *recordRouter) finish(key []byte, isText bool) {
	if !isText { // the raw bytes were used for routing, so that a hash exchange distinguishes all keys
		rr.text = message.AppendRoutingKey(rr.text[:0], key)
		rr.route.Message.RoutingKey = rr.text
	}
	rr.isUnrouted = len(rr.route.Queues) == 0
	isDelivered := func(t *topic.Topic) bool { return t.IsDeclared() || t.Internal || t.IsMQTT() }
	hasQueue := slices.ContainsFunc(rr.route.Queues, isDelivered)
	rr.missesQueues = !hasQueue && includes(rr.route.Queues, rr.topic)
	rr.isUntyped = hasQueue && !rr.route.properties.Has(message.FlagContentType) && !rr.route.Message.Tombstone
	rr.route.Queues = without(rr.route.Queues, rr.topic.ID)
}

func (rr *recordRouter) routingKey(rec record.Record) (key []byte, isRecordKey bool) {
	switch rr.keyFrom {
	case "topic", "topic-partition":
		return rr.name, false
	case "header":
		for it := rec.Headers(); it.Next(); {
			if string(it.Header().Key) == rr.header {
				key = it.Header().Value // the last one counts, as for Kafka's clients
			}
		}
		return key, false
	}
	return rec.Key, true
}

// explain turns an error of Route into one for a producer.
func (rr *recordRouter) explain(err error, index int64) error {
	switch {
	case errtype.Is[*UnknownError](err), errtype.Is[*InternalError](err), errtype.Is[*InternalTopicError](err):
		return &publish.RouteError{Topic: rr.topic.Name, Reason: err.Error()}
	case errtype.Is[*ArgumentError](err), errtype.Is[*message.PropertiesError](err):
		return &publish.RecordError{Index: index, Reason: "cannot be routed: " + err.Error()}
	}
	return err
}

func without(queues []*topic.Topic, id topic.ID) []*topic.Topic {
	return slices.DeleteFunc(queues, func(t *topic.Topic) bool { return t.ID == id })
}
