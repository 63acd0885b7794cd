package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A delayed exchange interrupts the routing of a message with a delay. Route lists the exchange's
// stand-in among the queues: an internal topic that is in no catalog and whose shard is the inbox.
// Gathering.Add stores an envelope there, and package delay hands it to RouteDue when it is due.
//
// The envelope is a record without headers. Its timestamp is the due time, its value is the body,
// and its key holds four short strings (vhost, delayed exchange, the publisher's exchange, routing
// key) followed by the properties.

const (
	argDelayedType = "x-delayed-type"
	inboxKey       = "delay/inbox"
)

// matching returns the type by which the exchange chooses among its bindings.
func (d *Declaration) matching() Type {
	if d.Type == Delayed {
		return Type(textOf(d.Arguments, argDelayedType))
	}
	return d.Type
}

func (d *Declaration) checkDelayedType() error {
	if t := d.matching(); t == Delayed || !slices.Contains(types, t) {
		reason := fmt.Sprintf("it must name another exchange type, such as 'direct', and is '%s'", t)
		return &ArgumentError{"arg '" + argDelayedType + "'", reason}
	}
	return nil
}

// DelayInbox returns the shard that takes new delayed messages, if it exists.
func (r *Router) DelayInbox() (inbox logstore.Shard, exists bool) { return findInbox(r.store) }

func findInbox(s *logstore.Store) (inbox logstore.Shard, exists bool) {
	raw, exists := s.Get(inboxKey)
	if !exists {
		return 0, false
	}
	inbox, err := logstore.ParseShardValue(raw)
	return inbox, err == nil
}

// CreateDelayInbox returns the inbox, which it creates if needed. The error is the store's, or an
// *ArgumentError while an older node could lead the cluster and would release nothing.
func CreateDelayInbox(ctx context.Context, s *logstore.Store) (logstore.Shard, error) {
	if inbox, exists := findInbox(s); exists {
		return inbox, nil
	}
	if !s.AllUpgraded() {
		return 0, &ArgumentError{"use of delayed messages", "they are served once all members of the cluster have joined and are upgraded"}
	}
	_, err := s.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.CreateShard(inboxKey)}, Wait: logstore.Relaxed})
	if inbox, exists := findInbox(s); exists {
		return inbox, nil
	}
	return 0, err
}

// attachInbox gives a delayed exchange its stand-in.
func (x *exchange) attachInbox(s *logstore.Store) error {
	inbox, exists := findInbox(s)
	if !exists {
		return errors.New("there is no inbox for delayed messages")
	}
	x.standIn = &topic.Topic{
		ID: topic.ID([]byte(x.id)), Namespace: x.Namespace, Name: x.Name, Internal: true, Shards: []logstore.Shard{inbox},
	}
	return nil
}

// isStandIn tells stand-ins from queues in a route, which has no other internal topics.
func isStandIn(t *topic.Topic) bool { return t.Internal }

// addDelayed is Add for a route with stand-ins.
func (g *Gathering) addDelayed(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	raw := m.Properties
	if m.WithBCC != nil {
		raw = m.WithBCC
	}
	var properties message.Properties
	if err := properties.Parse(raw); err != nil {
		return err
	}
	var queues []*topic.Topic
	for _, t := range to {
		if !isStandIn(t) {
			queues = append(queues, t)
		}
	}
	reserved := (len(to) - len(queues)) * (len(m.Body) + len(raw) + framingMax)
	if reserved > g.room() {
		return &FullError{len(m.Body), len(to)}
	}
	g.bytes += reserved
	err := g.Add(queues, m, nowMillis)
	if g.bytes -= reserved; err != nil {
		return err
	}
	for _, t := range to {
		if isStandIn(t) {
			key := appendShort(appendShort(g.envelope[:0], t.Namespace), t.Name)
			g.envelope = append(appendShort(appendShort(key, borrow(m.Exchange)), borrow(m.RoutingKey)), raw...)
			g.AddRecord(t, t.Shards[0], nowMillis+properties.Delay(), g.envelope, m.Body, nil)
		}
	}
	return nil
}

func appendShort(dst []byte, s string) []byte { return append(append(dst, byte(len(s))), s...) }

// AddRecord adds a record as it is, without deduplication. The gathering must have room for it.
func (g *Gathering) AddRecord(t *topic.Topic, sh logstore.Shard, ts int64, key, value []byte, headers []record.RecordHeader) {
	b := g.batches.builder(sh)
	before := b.Size()
	b.Append(ts, key, value, headers)
	g.bytes += b.Size() - before
	g.messages++
	g.noteLimited(t, sh, len(value), nil)
}

// RouteDue routes the message of an envelope from its delayed exchange on, by the current bindings.
// The message is unroutable if there is no exchange of that name any more.
func (r *Router) RouteDue(envelope record.Record, to *Route) error {
	var names [4][]byte
	rest := envelope.Key
	for i := range names {
		if len(rest) == 0 || len(rest) <= int(rest[0]) {
			return errors.New("the envelope of a delayed message is truncated")
		}
		end := 1 + int(rest[0])
		names[i], rest = rest[1:end], rest[end:]
	}
	if err := to.negateDelay(rest); err != nil {
		return err
	}
	m := message.Published{Exchange: names[2], RoutingKey: names[3], Properties: to.negated, Body: envelope.Value}
	if err := to.begin(&m); err != nil {
		return err
	}
	t := r.table.Load()
	if x := to.lookUp(t, borrow(names[0]), names[1]); x != nil {
		return r.routeFrom(t, x, to)
	}
	return nil
}

// negateDelay sets to.negated to the properties with a negative delay.
func (to *Route) negateDelay(properties []byte) (err error) {
	if err := to.properties.Parse(properties); err != nil {
		return err
	}
	if err := to.properties.NegateDelay(&to.shown); err != nil {
		return err
	}
	to.negated, err = to.properties.AppendTo(to.negated[:0])
	return err
}
