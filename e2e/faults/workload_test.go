package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// workload is the clients of the crash test and the chaos test. They publish, consume and commit at
// random, and live through every failure of the broker.
type workload struct {
	t      *testing.T
	world  world
	plan   workPlan
	ledger *ledger

	// The clients, which end one kind after another.
	take, feed, read       context.Context
	endTake, endFeed, done context.CancelFunc
	takers, feeders, rest  sync.WaitGroup
}

// world connects the clients to their broker.
type world interface {
	// visits runs f with one connection after another until ctx ends.
	visits(ctx context.Context, r *rand.Rand, f func(v *visit))
	kafkaClient(opts ...kgo.Opt) (*kgo.Client, error)
}

// workPlan says where the clients work, and how fast.
type workPlan struct {
	topic, group string
	partitions   int
	topicIsQueue bool                             // AMQP consumes the topic too, so its records are owed as messages
	size         func(r *rand.Rand) int           // of an AMQP message
	padding      func(r *rand.Rand) string        // follows the value of a Kafka record; it may be nil
	gap          func(r *rand.Rand) time.Duration // between two bursts of a publisher or producer
	idle         time.Duration                    // after which a consumer settles what it holds
	session      time.Duration                    // of a member of the group
}

// visit is an AMQP connection that a client uses until ctx ends.
type visit struct {
	conn    *amqp.Connection
	ctx     context.Context
	node    string    // names the node, or the life of a single broker, in a report
	dialled time.Time // just before the connection was made
	life    int       // of a single broker
}

const (
	workPrefetch = 40
	confirmWait  = 6 * time.Second
)

func (w *workload) prepare(t *testing.T, in world, plan workPlan) {
	w.t, w.world, w.plan, w.ledger = t, in, plan, newLedger()
	w.take, w.endTake = context.WithCancel(t.Context())
	w.feed, w.endFeed = context.WithCancel(t.Context())
	w.read, w.done = context.WithCancel(t.Context())
}

// stop ends all clients.
func (w *workload) stop() {
	w.endTake()
	w.endFeed()
	w.done()
	w.takers.Wait()
	w.feeders.Wait()
	w.rest.Wait()
}

// pause waits a little, or until ctx ends.
func (w *workload) pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// publisher publishes to a queue and waits for confirms.
func (w *workload) publisher(queue string, r *rand.Rand) {
	serial := 0
	w.world.visits(w.feed, r, func(v *visit) {
		ch, err := v.conn.Channel()
		if err != nil || ch.Confirm(false) != nil {
			return
		}
		for v.ctx.Err() == nil {
			waits := map[queued]*amqp.DeferredConfirmation{}
			for range 1 + r.IntN(8) {
				m := queued{queue, fmt.Sprint(queue, "-", serial)}
				serial++
				w.ledger.publishing(v, m)
				d, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{
					DeliveryMode: amqp.Persistent, Body: []byte(m.id + "." + strings.Repeat("x", w.plan.size(r))),
				})
				if err != nil {
					return
				}
				waits[m] = d
			}
			ctx, cancel := context.WithTimeout(w.t.Context(), confirmWait)
			refused := false
			for m, d := range waits {
				ok, err := d.WaitContext(ctx) // a message without a confirm may be stored or not
				w.ledger.confirmed(v, m, err == nil && ok)
				refused = refused || err != nil || !ok
			}
			cancel()
			if refused || v.conn.IsClosed() {
				return
			}
			w.pause(v.ctx, w.plan.gap(r))
		}
	})
}

// messageOf returns the message that a delivery is of.
func messageOf(queue string, d amqp.Delivery) queued {
	id, _, _ := strings.Cut(string(d.Body), ".")
	return queued{queue, id}
}

// holding is what a consumer has of a channel.
type holding struct {
	ledger *ledger
	v      *visit
	queue  string
	ch     *amqp.Channel
	held   []amqp.Delivery // not settled, ascending
	acked  []queued        // since the last synchronous reply
}

func (k *holding) take(d amqp.Delivery) {
	k.ledger.delivered(k.v, messageOf(k.queue, d), d.Redelivered)
	k.held = append(k.held, d)
}

// pop takes the last held message, or all of them, off the list.
func (k *holding) pop(all bool) (tag uint64, ms []queued) {
	last := len(k.held) - 1
	first := last
	if all {
		first = 0
	}
	tag = k.held[last].DeliveryTag
	for _, d := range k.held[first:] {
		ms = append(ms, messageOf(k.queue, d))
	}
	k.held = k.held[:first]
	return tag, ms
}

func (k *holding) ack(all bool) error {
	if len(k.held) == 0 {
		return nil
	}
	tag, ms := k.pop(all)
	k.ledger.acking(k.v, ms)
	if err := k.ch.Ack(tag, all); err != nil {
		return err
	}
	k.acked = append(k.acked, ms...)
	return nil
}

func (k *holding) giveBack(all bool, r *rand.Rand) error {
	tag, ms := k.pop(all)
	k.ledger.gaveBack(k.v, ms)
	if !all && r.IntN(2) == 0 {
		return k.ch.Reject(tag, true)
	}
	return k.ch.Nack(tag, all, true)
}

// replied notes that a synchronous reply came.
func (k *holding) replied() {
	k.ledger.settled(k.v, k.acked)
	k.acked = nil
}

// sync asks for something, so that all acknowledgements before it are safe.
func (k *holding) sync() error {
	if _, err := k.ch.QueueDeclarePassive(k.queue, true, false, false, false, nil); err != nil {
		return err
	}
	k.replied()
	return nil
}

// errLeave ends a session by the client's own wish.
var errLeave = errors.New("the client leaves")

// act does something with what was taken last.
func (k *holding) act(r *rand.Rand) error {
	if len(k.held) == 0 {
		return nil
	}
	if len(k.held) > workPrefetch/2 {
		return k.ack(true)
	}
	switch p := r.IntN(1000); {
	case p < 600:
		return k.ack(false)
	case p < 800:
		return nil // held for a while
	case p < 880:
		return k.ack(true)
	case p < 940:
		return k.giveBack(false, r)
	case p < 945:
		return k.giveBack(true, r)
	case p < 985:
		return k.sync()
	case p < 990:
		return errLeave
	}
	return k.ack(false)
}

// consumer consumes from a queue: it settles, gives back, cancels, leaves and breaks off.
func (w *workload) consumer(queue string, r *rand.Rand) {
	w.world.visits(w.take, r, func(v *visit) {
		ch, err := v.conn.Channel()
		if err != nil || ch.Qos(workPrefetch, 0, false) != nil {
			return
		}
		const tag = "consumer"
		ds, err := ch.Consume(queue, tag, false, false, false, false, nil)
		if err != nil {
			return
		}
		k := &holding{ledger: w.ledger, v: v, queue: queue, ch: ch}
		idle := time.NewTicker(w.plan.idle)
		defer idle.Stop()
		for err == nil {
			select {
			case d, ok := <-ds:
				if !ok {
					return
				}
				k.take(d)
				err = k.act(r)
			case <-idle.C:
				if err = k.ack(true); err == nil {
					err = k.sync()
				}
			case <-v.ctx.Done():
				err = errLeave
			}
		}
		if !errors.Is(err, errLeave) {
			return
		}
		switch r.IntN(3) {
		case 0: // cancel, then settle what had come
			if ch.Cancel(tag, false) != nil {
				return
			}
			for d := range ds {
				k.take(d)
			}
			if k.ack(true) == nil {
				k.sync() // the connection may be broken
			}
		case 1: // close the channel: what is held goes back
			if ch.Close() == nil {
				k.replied()
			}
		case 2: // break off
		}
	})
}

// getter gets messages one by one.
func (w *workload) getter(queue string, r *rand.Rand) {
	w.world.visits(w.take, r, func(v *visit) {
		ch, err := v.conn.Channel()
		if err != nil {
			return
		}
		k := &holding{ledger: w.ledger, v: v, queue: queue, ch: ch}
		for v.ctx.Err() == nil {
			d, ok, err := ch.Get(queue, false)
			if err != nil {
				return
			}
			if ok {
				k.take(d)
				err = k.act(r)
			} else {
				err = k.ack(true)
				w.pause(v.ctx, w.plan.idle/4)
			}
			if err != nil {
				return
			}
		}
	})
}

// drainQueue takes and settles everything that is left in a queue. A confirmed message that has not
// come by the deadline counts as lost.
func (w *workload) drainQueue(v *visit, queue string, prefetch int, deadline time.Time) {
	ch := client.OpenChannel(w.t, v.conn)
	must(w.t, ch.Qos(prefetch, 0, false))
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	must(w.t, err)
	missing, came := w.ledger.owed(queue), map[queued]bool{}
	k := &holding{ledger: w.ledger, v: v, queue: queue, ch: ch}
	for calm := false; !calm; {
		select {
		case d, ok := <-ds:
			if !ok {
				w.t.Fatalf("the consumer of queue %s ended", queue)
			}
			k.take(d)
			m := messageOf(queue, d)
			if came[m] && w.ledger.single {
				w.ledger.broken(promiseOnce, "%v", m)
			}
			came[m] = true
			delete(missing, m)
			if len(k.held) >= 100 {
				must(w.t, k.ack(true))
			}
		case <-time.After(200 * time.Millisecond):
			must(w.t, k.ack(true))
			must(w.t, k.sync())
			calm = client.Ready(w.t, ch, queue) == 0 && len(missing) == 0 || time.Now().After(deadline)
		}
	}
	w.t.Logf("queue %s: %d messages were left", queue, len(came))
	w.ledger.never(missing)
	must(w.t, ch.Close())
}

// producer is an idempotent Kafka producer that lives through everything.
func (w *workload) producer(number int, r *rand.Rand) {
	c, err := w.world.kafkaClient(kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(500*time.Microsecond), kgo.MaxBufferedRecords(8),
		kgo.DefaultProduceTopic(w.plan.topic))
	if err != nil {
		w.t.Error(err)
		return
	}
	defer c.Close()
	byKafka := &visit{node: "Kafka"}
	for serial := 0; w.feed.Err() == nil; {
		for range 1 + r.IntN(20) {
			id := fmt.Sprintf("producer%d-%d", number, serial)
			serial++
			if w.plan.topicIsQueue {
				w.ledger.publishing(byKafka, queued{w.plan.topic, id})
			}
			rec := &kgo.Record{Partition: int32(r.IntN(w.plan.partitions)), Value: []byte(id + "." + strings.Repeat("x", r.IntN(500)))}
			if w.plan.padding != nil {
				rec.Value = append(rec.Value, w.plan.padding(r)...)
			}
			c.Produce(w.read, rec, func(rec *kgo.Record, err error) {
				if w.read.Err() != nil { // the test has given up
					return
				}
				if err != nil {
					w.t.Errorf("record %s: %v; an idempotent producer's records should all get through in the end", id, err)
					return
				}
				if w.plan.topicIsQueue {
					w.ledger.confirmed(byKafka, queued{w.plan.topic, id}, true)
				}
				w.ledger.produced(recordAt{w.plan.topic, rec.Partition, rec.Offset}, valueOf(rec.Value))
			})
		}
		w.pause(w.feed, w.plan.gap(r))
	}
	ctx, cancel := context.WithTimeout(w.read, patience)
	defer cancel()
	if err := c.Flush(ctx); err != nil && w.read.Err() == nil {
		w.t.Errorf("producer %d: %v", number, err)
	}
}

// member is a member of the group, and now and then another one.
func (w *workload) member(r *rand.Rand) {
	for w.read.Err() == nil {
		c, err := w.world.kafkaClient(kgo.ConsumerGroup(w.plan.group), kgo.ConsumeTopics(w.plan.topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(w.plan.session), kgo.HeartbeatInterval(w.plan.session/10), kgo.RebalanceTimeout(w.plan.session))
		if err != nil {
			w.t.Error(err)
			return
		}
		for polls := 50 + r.IntN(150); polls > 0 && w.read.Err() == nil; polls-- {
			ctx, cancel := context.WithTimeout(w.read, 200*time.Millisecond)
			fs := c.PollFetches(ctx)
			cancel()
			fs.EachRecord(func(rec *kgo.Record) {
				w.ledger.seen(recordAt{rec.Topic, rec.Partition, rec.Offset}, valueOf(rec.Value), "the group", true)
			})
			if r.IntN(3) > 0 {
				w.commit(c)
			}
			c.AllowRebalance()
			w.pause(w.read, time.Duration(r.IntN(10))*time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		c.LeaveGroupContext(ctx) // if the broker is down just now, the session will run out
		cancel()
		c.Close()
	}
}

// commit commits what a member has read.
func (w *workload) commit(c *kgo.Client) {
	ctx, cancel := context.WithTimeout(w.read, 3*time.Second)
	defer cancel()
	// franz-go holds a commit back during a rebalance, and then sends it with the new generation.
	// Its old offsets would rewind the partitions that another member has read meanwhile.
	_, generation := c.GroupMetadata()
	ctx = kgo.PreCommitFnContext(ctx, func(req *kmsg.OffsetCommitRequest) error {
		if req.Generation != generation {
			return errors.New("the offsets are of an earlier generation")
		}
		return nil
	})
	c.CommitOffsetsSync(ctx, c.UncommittedOffsets(), func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		if err != nil {
			return
		}
		for i, t := range resp.Topics {
			for j, p := range t.Partitions {
				if p.ErrorCode == 0 {
					w.ledger.bookmarked(p.Partition, req.Topics[i].Partitions[j].Offset)
				}
			}
		}
	})
}
