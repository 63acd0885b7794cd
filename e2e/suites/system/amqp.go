package system

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	amqp "github.com/rabbitmq/amqp091-go"
)

// FromAMQP has each kind of group and the copier read what an AMQP client publishes, while an AMQP
// worker acknowledges the same messages.
var FromAMQP = []Test{
	{Name: "until-read queue", NeedsAMQP: true, play: func(r *run) error { return r.playFromAMQP(queue) }},
	{Name: "capture topic", NeedsAMQP: true, play: func(r *run) error { return r.playFromAMQP("captured") }},
}

const queue, exchange = "jobs", "amq.direct"

// traffic is an AMQP publisher and a worker that reconnect to any node.
type traffic struct {
	nodes polylog

	mu        sync.Mutex
	confirmed []string
	worked    map[string]bool
}

// withChannel calls use with a channel on one of the nodes.
func (t *traffic) withChannel(node int, use func(*amqp.Channel) error) error {
	conn, err := amqp.Dial("amqp://guest:guest@" + t.nodes.Nodes[node%len(t.nodes.Nodes)].AMQP)
	if err != nil {
		return err
	}
	defer conn.Close() // it may be broken already
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return use(ch)
}

// keepConnected runs a client until the returned function is called. Its errors are expected,
// because nodes are killed; a client that never recovers shows as missing progress.
func (t *traffic) keepConnected(ctx context.Context, client func(context.Context, *amqp.Channel) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for node := 0; ctx.Err() == nil; node++ {
			if t.withChannel(node, func(ch *amqp.Channel) error { return client(ctx, ch) }) != nil {
				time.Sleep(time.Second / 10)
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func publish(ch *amqp.Channel, value string) (*amqp.DeferredConfirmation, error) {
	return ch.PublishWithDeferredConfirm(exchange, queue, false, false, amqp.Publishing{
		Body: []byte(value), DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-record-key": value},
	})
}

// publisher returns a client that never sends a number twice, so that any repetition is the
// broker's.
func (t *traffic) publisher() func(context.Context, *amqp.Channel) error {
	next := 0
	return func(ctx context.Context, ch *amqp.Channel) error {
		err := ch.Confirm(false)
		for ; err == nil && ctx.Err() == nil; time.Sleep(time.Second / 20) {
			sent := map[string]*amqp.DeferredConfirmation{}
			for ; err == nil && len(sent) < 10; next++ {
				sent[strconv.Itoa(next)], err = publish(ch, strconv.Itoa(next))
			}
			for value, confirmation := range sent {
				if confirmation != nil && confirmation.Wait() {
					t.mu.Lock()
					t.confirmed = append(t.confirmed, value)
					t.mu.Unlock()
				}
			}
		}
		return err
	}
}

func (t *traffic) work(ctx context.Context, ch *amqp.Channel) error {
	if err := ch.Qos(50, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		t.mu.Lock()
		t.worked[string(d.Body)] = true
		t.mu.Unlock()
		if err := d.Ack(false); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) declare(t *traffic, topic string) error {
	args := amqp.Table{"x-queue-type": "quorum"}
	if topic == queue {
		args = amqp.Table{"x-ack-policy": "until-read", "x-partitions": int32(3)}
	} else if _, err := r.admin.CreateTopic(r.ctx, 3, -1, map[string]*string{"capture.exchanges": kadm.StringPtr(exchange)}, topic); err != nil {
		return err
	}
	return errors.Join(r.createTopics(3, copies), t.withChannel(0, func(ch *amqp.Channel) error {
		if _, err := ch.QueueDeclare(queue, true, false, false, false, args); err != nil {
			return err
		}
		return ch.QueueBind(queue, queue, exchange, false, nil)
	}))
}

// startReaders returns once the broker knows all groups, because the queue keeps nothing for
// readers that come later.
func (r *run) startReaders(topic string) (groups []*group, copier *driver, err error) {
	ids := []string{copierGroup}
	for _, kind := range groupKinds {
		g, err := r.startGroup(kind, topic, 1)
		if err != nil {
			return nil, nil, err
		}
		groups, ids = append(groups, g), append(ids, kind.name)
	}
	if copier, err = r.startCopier(topic, 0, groupMode...); err != nil {
		return nil, nil, err
	}
	joined := map[string]bool{}
	return groups, copier, r.await("the first join of each group", func() error {
		listed, err := r.admin.ListGroups(r.ctx, "Stable")
		for _, id := range listed.Groups() {
			joined[id] = true
		}
		joined[copierGroup] = copier.line("RebalanceComplete") != "" // it leaves an empty topic at once
		for _, id := range ids {
			if !joined[id] {
				err = errors.Join(err, fmt.Errorf("%s has not joined", id))
			}
		}
		return err
	})
}

func (r *run) playFromAMQP(topic string) error {
	t := &traffic{nodes: r.broker.(polylog), worked: map[string]bool{}}
	if err := r.declare(t, topic); err != nil {
		return err
	}
	groups, copier, err := r.startReaders(topic)
	if err != nil {
		return err
	}
	live, err := r.startReader(copies)
	if err != nil {
		return err
	}
	defer live.Close()
	defer t.keepConnected(r.ctx, t.work)()
	stopPublishing := t.keepConnected(r.ctx, t.publisher())
	defer stopPublishing()

	var members []*driver
	faults := []func() error{copier.crash}
	for _, g := range groups {
		members, faults = append(members, g.members...), append(faults, g.members[0].crash)
	}
	progress := func() error { return inOrder(r.consuming(members...), r.growing(copies)) }
	err = inOrder(func() error { return r.disturb(progress, faults...) }, progress)
	stopPublishing()
	if err == nil && r.plant {
		err = t.withChannel(0, func(ch *amqp.Channel) error {
			_, err := publish(ch, t.confirmed[0])
			return err
		})
	}
	if err != nil {
		return err
	}
	err = r.verifyCopy(topic, t.confirmed, live, copier)
	for _, g := range groups {
		err = errors.Join(err, r.verifyGroup(g, topic, t.confirmed))
	}
	if err != nil {
		return err
	}
	return r.verifyQueue(t)
}

// verifyQueue waits until the queue has deleted all records, and checks that the worker got them.
func (r *run) verifyQueue(t *traffic) error {
	err := r.await("the deletion of all messages", func() error {
		start, err1 := total(r.admin.ListStartOffsets(r.ctx, queue))
		end, err2 := total(r.admin.ListEndOffsets(r.ctx, queue))
		if start != end {
			return fmt.Errorf("%d of %d are deleted", start, end)
		}
		return errors.Join(err1, err2)
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	return errors.Join(checkComplete("the AMQP worker", t.confirmed, t.worked), err)
}
