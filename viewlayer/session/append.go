package session

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// appender turns published messages into one transaction. It is pooled, so an idle client has none.
type appender struct {
	v         *View
	principal *access.Principal
	namespace string
	now       int64
	writer    int64 // identifies the retained messages of clients (will.go) and imports; otherwise 0
	messages  int
	copies    int  // number of copies in the queues that are bound to amq.topic
	forQueue  bool // the topic of a message is an AMQP queue

	converter message.Converter
	placer    placer
	home      *topic.Topic // the previous message's log topic
	// diverted is the first level of the previous message, if home stands in for its topic.
	diverted []byte
	retained map[string]*message.MQTT // the last retained message of each topic
	txn      logstore.Txn
	numbers  []int // the index of each new packet's own record in the write batch

	republished message.Published
	routed      message.MQTT // the stored form of a message whose log topic is also bound to amq.topic
	route       exchange.Route
	records     publish.WriteBatch // the messages, and their copies for the queues bound to amq.topic
}

var appenders = sync.Pool{New: func() any {
	return &appender{retained: map[string]*message.MQTT{}}
}}

// append commits a transaction together with the new messages among the packets. The error is
// ErrTooLarge if they do not fit, ErrQueueFull if a message's topic is a full queue, and
// ErrRetained if too many are retained. A permission error means that the principal may not use a
// message's topic.
func (v *View) append(p *access.Principal, from *direct.Producer, namespace string, packets []Incoming, txn logstore.Txn) error {
	a := appenders.Get().(*appender)
	defer appenders.Put(a)
	isWill := len(packets) > 0 && packets[0].isWill
	a.records.Holds, a.records.Splits, a.writer = isWill, !isWill && len(packets) > 1, v.writer
	a.records.Direct = !isWill // a will is never uploaded, because the sweep and the client's next connection wait for it
	if isWill {
		a.writer = 0
	}
	// In a cluster, another node may have confirmed a binding that this one does not know yet.
	for checkBindings := v.store.IsFollowing(); ; {
		a.v, a.principal, a.namespace, a.now, a.records.Producer = v, p, namespace, v.now(), from
		a.txn.If, a.txn.Do, a.txn.Wait = append(a.txn.If, txn.If...), append(a.txn.Do, txn.Do...), txn.Wait
		a.txn.Early, a.txn.FreesSpace = txn.Early, txn.FreesSpace
		if !isWill && !v.clearsRetained(namespace, packets) {
			a.records.Quota = v.topics.Quotas().Of(namespace)
		}
		err := a.commit(packets, checkBindings)
		a.reset()
		conflict, isConflict := errors.AsType[*logstore.ConflictError](err)
		switch {
		case isConflict && conflict.Condition >= len(txn.If):
			v.opts.Router.Refresh()
			checkBindings = false
		case errtype.Is[*logstore.UnknownShardError](err): // a topic was deleted, and will be recreated
		case errtype.Is[*message.TooLargeError](err), errtype.Is[*publish.FullError](err), errtype.Is[*logstore.LimitError](err):
			return ErrTooLarge
		case errtype.Is[*publish.OverflowError](err), errtype.Is[*topic.ImportError](err):
			return ErrQueueFull
		default:
			return err
		}
	}
}

func (a *appender) commit(packets []Incoming, checkBindings bool) (err error) {
	if a.placer.rules, err = a.v.rulesForPublish(); err != nil {
		return err
	}
	a.records.Log, a.records.Gate = a.v.store, a.v.opts.Router.Gate()
	bound := a.v.opts.Router.HasTopicBindings(a.namespace, &a.route)
	if checkBindings {
		a.txn.If = append(a.txn.If, a.route.Version.Unchanged())
	}
	for i := range packets {
		packets[i].Missed, packets[i].Violation = false, nil
		if packets[i].isNew() {
			a.numbers = append(a.numbers, a.records.Len())
			if err := a.add(&packets[i], bound); err != nil {
				return err
			}
		}
	}
	if err := a.build(); err != nil {
		return err
	}
	if len(a.txn.Do)+a.records.Len() == 0 && a.txn.Wait != logstore.Durable {
		return nil
	}
	if a.txn.Wait == logstore.Lazy && (a.forQueue || a.records.Len() > a.messages) {
		a.txn.Wait = logstore.Relaxed // basic.get does not wait, and would find the queue empty
	}
	plan := publish.Plan{Txn: a.txn}
	if a.records.MayRefuse() { // avoid allocating the closure otherwise
		plan.OnRefusal = func(error) publish.Choice { return a.judgeRefusal(packets) }
	}
	if err := a.records.Store(a.v.ctx, a.v.store, plan); err != nil {
		return err
	}
	if a.records.MayRefuse() {
		a.noteMissed(packets)
	}
	a.v.notePublished(a.home, int64(a.messages))
	if bound && a.messages > 0 {
		a.v.opts.Router.CountPublished(a.namespace, []byte(access.MQTTExchange), a.messages, a.copies)
	}
	return nil
}

// judgeRefusal decides what happens when queues bound to amq.topic refuse their copies: subscribers
// and other queues still get the messages. A will is never refused, because nobody could retry it.
func (a *appender) judgeRefusal(packets []Incoming) publish.Choice {
	for number := range a.records.Refusals() {
		if _, isOwn := slices.BinarySearch(a.numbers, number); !isOwn || packets[0].isWill {
			continue
		}
		if len(packets) == 1 {
			return publish.StoreNone
		}
		return publish.TryLater // Publish splits the packets in halves and retries
	}
	return publish.StoreOthers
}

// noteMissed marks the packets whose copies were refused.
func (a *appender) noteMissed(packets []Incoming) {
	refused := maps.Collect(a.records.Refusals())
	var err error
	next := 0
	for i := range packets {
		if !packets[i].isNew() {
			continue
		}
		if why := refused[a.numbers[next]+1]; why != nil { // a message's copies follow it in the batch
			packets[i].Missed, err = true, why
			packets[i].Violation, _ = errors.AsType[*publish.SchemaError](why)
		}
		next++
	}
	if err == nil {
		return
	}
	if a.v.fullQueueLog.Due(time.UnixMilli(a.now), lossLogEvery) {
		a.v.opts.log.Warnf("a queue that is bound to amq.topic misses MQTT messages: %q", err)
	}
}

func (a *appender) add(in *Incoming, bound bool) (err error) {
	m := &in.Message
	name, stored := a.placer.place(m)
	needsBinding := false
	if t := a.replyQueue(m.Topic); t != nil {
		// Only a client that was given the queue's name can reach it, so mqtt.topic does not apply.
		if err := a.principal.AllowUseByMQTT(access.Put, t); err != nil {
			return err
		}
		a.home, stored = t, m
	} else if !a.hasHomeFor(name) {
		if a.home, needsBinding, err = a.findHome(name); err != nil {
			return err
		}
	}
	var others []*topic.Topic
	a.route.FromMQTT = !needsBinding || !a.home.IsClosedToMQTT() // subscribers do not read a closed queue
	if bound {
		if others, stored, err = a.routeToQueues(m, stored); err != nil {
			return err
		}
	}
	if needsBinding && stored != &a.routed {
		if bypassed, err := a.bypassQueue(m, stored); err != nil {
			return err
		} else if bypassed {
			others, stored = slices.DeleteFunc(others, func(t *topic.Topic) bool { return t.ID == a.home.ID }), nil
		}
	}
	if bound && stored == m && a.home.Name == string(name) && len(m.Topic) > len(name) && a.v.isFilteredByBindings(a.home) {
		if a.home, err = a.v.findOrCreate(a.namespace, []byte(message.OtherTopic)); err != nil {
			return err
		}
	}
	return a.records.AsOneMessage(a.home, others, func() error { return a.addRecords(in, m, stored, others) })
}

// addRecords adds a message to its log topic (a.home) in its stored form, and a.route's copy to the
// other topics. If there is no stored form, a.home gets the copy too.
func (a *appender) addRecords(in *Incoming, m, stored *message.MQTT, others []*topic.Topic) (err error) {
	a.records.Diverts, a.records.Keeps, a.records.AlwaysDiverts = in.Mute, false, false
	if stored != nil {
		err = a.records.AddMQTT(a.home, publish.ShardOfMQTT(a.home, stored), stored, a.now)
	} else {
		err = a.records.Add([]*topic.Topic{a.home}, &a.route.Message, a.now)
	}
	if err != nil {
		return err
	}
	a.messages++
	a.forQueue = a.forQueue || a.home.IsQueue()
	if m.Retain && !a.records.KeptOut() {
		a.retained[string(m.Topic)] = m
	}
	a.copies += len(others)
	a.records.Diverts, a.records.Keeps = !in.learnsOfMiss(), !in.learnsOfMiss() && m.QoS > 0
	a.records.AlwaysDiverts = a.records.Keeps
	return a.records.Add(others, &a.route.Message, a.now)
}

// replyQueue returns the server-named queue that an MQTT topic names, or nil. AMQP clients use such
// names as reply addresses.
func (a *appender) replyQueue(name []byte) *topic.Topic {
	if !bytes.HasPrefix(name, []byte("amq.gen-")) && !bytes.HasPrefix(name, []byte("amq.rabbitmq.reply-to.")) {
		return nil
	}
	t, _ := a.v.topics.FindBytes(a.namespace, name) // without the queue it is an ordinary MQTT topic
	return t
}

// hasHomeFor reports whether the previous message's log topic and checks apply to another message.
func (a *appender) hasHomeFor(name []byte) bool {
	if a.home == nil || acceptsBinding(a.principal, a.home) {
		return false
	}
	return a.home.Name == string(name) || a.home.Name == message.OtherTopic && bytes.Equal(a.diverted, name)
}

// mayCreate reports whether the publish may create a missing log topic. Older nodes would not find
// the message elsewhere, so until all are upgraded, every publish may.
func (a *appender) mayCreate(name []byte) (bool, error) {
	if message.HoldsAnyLevel(string(name)) || a.placer.rules.names(string(name)) || !a.v.store.AllHaveRevision(revision.UnnamedLevels) {
		return true, nil
	}
	return a.principal.MayCreateByMQTT(string(name))
}

// findHome finds or creates a log topic, if the principal may publish to it. If it may not create
// the topic, the result is message.OtherTopic. If needsBinding is set, only a binding to amq.topic
// permits the publish, which the caller must check.
func (a *appender) findHome(name []byte) (_ *topic.Topic, needsBinding bool, _ error) {
	t, err := a.v.topics.FindBytes(a.namespace, name)
	a.diverted = a.diverted[:0]
	if errtype.Is[*topic.UnknownError](err) {
		creates := false
		if err = allowPut(a.principal, nil, name); err == nil {
			creates, err = a.mayCreate(name)
		}
		if err == nil && !creates {
			t, needsBinding, err = a.findHome([]byte(message.OtherTopic))
			a.diverted = append(a.diverted, name...)
			return t, needsBinding, err
		}
		if err == nil {
			t, err = a.v.findOrCreateWithin(a.principal.Audit().Attach(a.v.ctx), a.namespace, name) // another client may create it first
		}
	}
	if err != nil || acceptsBinding(a.principal, t) {
		return t, err == nil, err
	}
	return t, false, allowPut(a.principal, t, name)
}

func (v *View) findOrCreate(namespace string, name []byte) (*topic.Topic, error) {
	return v.findOrCreateWithin(v.ctx, namespace, name)
}

func (v *View) findOrCreateWithin(ctx context.Context, namespace string, name []byte) (*topic.Topic, error) {
	t, err := v.topics.FindBytes(namespace, name)
	if !errtype.Is[*topic.UnknownError](err) {
		return t, err
	}
	implicit := topic.ImplicitMQTT
	if string(name) == message.BridgeTopic {
		implicit = topic.Explicit
	}
	t, err = v.topics.Create(ctx, topic.Spec{
		Namespace: namespace, Name: string(name), Partitions: v.opts.Limits.Partitions,
		AckPolicy: topic.Retain, Durable: true, Implicit: implicit,
	})
	if exists, ok := errors.AsType[*topic.ExistsError](err); ok {
		return exists.Topic, nil
	}
	if err == nil {
		v.adviseRules(namespace)
	}
	return t, err
}

// build adds the operations that store the retained messages.
func (a *appender) build() error {
	if err := a.checkRetained(); err != nil {
		return err
	}
	for name, m := range a.retained {
		if err := a.retain(scoped(a.namespace, name), m); err != nil {
			return err
		}
	}
	return nil
}

func (a *appender) reset() {
	clear(a.retained)
	clear(a.txn.Do)
	a.records.Reset()
	a.placer.reset()
	a.records.Quota = vhostquota.Vhost{}
	a.routed = message.MQTT{}
	a.numbers, a.forQueue, a.copies = a.numbers[:0], false, 0
	a.records.Log, a.records.Gate, a.records.Producer, a.principal = nil, nil, nil, nil
	a.v, a.home, a.messages, a.txn.If, a.txn.Do = nil, nil, 0, a.txn.If[:0], a.txn.Do[:0]
}
