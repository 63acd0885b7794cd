package amqp

import (
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

var quorumQueue = client.Table{"x-queue-type": "quorum"}

// peer is a channel with confirms that works on queue "q".
type peer struct {
	*client.Channel
	t *testing.T
}

// peer opens a connection and declares the queue.
func (b *broker) peer(t *testing.T, args client.Table) peer {
	t.Helper()
	p := peer{b.open(), t}
	_, err := p.QueueDeclare("q", true, false, false, false, args)
	p.check(err)
	p.check(p.Confirm(false))
	return p
}

func (p peer) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// send publishes each word. The number behind a word's first letter is its priority.
func (p peer) send(words string) {
	p.t.Helper()
	for word := range strings.FieldsSeq(words) {
		m := client.Publishing{Body: []byte(word)}
		fmt.Sscan(word[1:], &m.Priority) // a word without a number has no priority
		confirm, err := p.PublishWithDeferredConfirm("", "q", false, false, m)
		if p.check(err); !confirm.Wait() {
			p.t.Fatalf("%s was not confirmed", word)
		}
	}
}

// gets takes the given messages without settling them, and returns the last.
func (p peer) gets(words string) (d client.Delivery) {
	p.t.Helper()
	for word := range strings.FieldsSeq(words) {
		var err error
		if d, _, err = p.Get("q", false); string(d.Body) != word {
			p.t.Fatalf("got %q, want %s of %s: %v", d.Body, word, words, err)
		}
	}
	return d
}

// subscribe starts consumer "c".
func (p peer) subscribe(prefetch int, args client.Table) <-chan client.Delivery {
	p.t.Helper()
	p.check(p.Qos(prefetch, 0, false))
	ds, err := p.Consume("q", "c", false, false, false, false, args)
	p.check(err)
	return ds
}

// receives waits for the given deliveries, and returns the last.
func receives(t *testing.T, from <-chan client.Delivery, words string) (d client.Delivery) {
	t.Helper()
	for word := range strings.FieldsSeq(words) {
		if d = next(t, from); string(d.Body) != word {
			t.Fatalf("got %s, want %s of %s", d.Body, word, words)
		}
	}
	return d
}

// onOneAndThree runs a test with three nodes, and with one node that stands for all three.
func onOneAndThree(t *testing.T, f func(t *testing.T, nodes []*broker)) {
	t.Run("one node", func(t *testing.T) {
		b := newBroker(t)
		f(t, []*broker{b, b, b})
	})
	t.Run("three nodes", func(t *testing.T) {
		_, nodes := newCluster(t, 3)
		f(t, nodes)
	})
}

func TestHigherPrioritiesComeFirstAndEqualOnesInOrder(t *testing.T) {
	t.Parallel()
	const sent = "a3 b c31 d5 e200 f4 g3 h"
	for name, c := range map[string]struct {
		args client.Table
		want string
	}{
		"ordinary":          {nil, sent},
		"maximum 0":         {client.Table{"x-max-priority": 0}, sent},
		"maximum 5":         {client.Table{"x-max-priority": 5}, "c31 d5 e200 f4 a3 g3 b h"},
		"maximum 255":       {client.Table{"x-max-priority": 255}, "e200 c31 d5 f4 a3 g3 b h"},
		"quorum":            {quorumQueue, "c31 e200 d5 b f4 h a3 g3"},
		"quorum, maximum 2": {client.Table{"x-queue-type": "quorum", "x-max-priority": 2}, "c31 e200 d5 b f4 h a3 g3"},
	} {
		t.Run(name, func(t *testing.T) {
			onOneAndThree(t, func(t *testing.T, nodes []*broker) {
				p := nodes[0].peer(t, c.args)
				p.send(sent)
				if last := nodes[1].peer(t, c.args).gets(c.want); last.MessageCount != 0 {
					t.Errorf("%d messages are left", last.MessageCount)
				}
				p.send(sent)
				receives(t, nodes[2].peer(t, c.args).subscribe(0, nil), c.want)
			})
		})
	}
}

func TestUrgentMessageOvertakesABacklogThatIsBeingConsumed(t *testing.T) {
	t.Parallel()
	for _, args := range []client.Table{{"x-max-priority": 9}, quorumQueue} {
		onOneAndThree(t, func(t *testing.T, nodes []*broker) {
			p := nodes[0].peer(t, args)
			p.send("a1 b1 c1")
			ds := nodes[1].peer(t, args).subscribe(1, nil)
			d := receives(t, ds, "a1")
			p.send("d9")
			nodes[1].peer(t, args) // a declaration catches up with the cluster
			for _, want := range []string{"d9", "b1", "c1"} {
				p.check(d.Ack(false))
				d = receives(t, ds, want)
			}
		})
	}
}

func TestIdleConsumerIsWokenByEveryNewPriority(t *testing.T) {
	t.Parallel()
	onOneAndThree(t, func(t *testing.T, nodes []*broker) {
		p, ds := nodes[0].peer(t, quorumQueue), nodes[1].peer(t, quorumQueue).subscribe(0, nil)
		for i := range 64 {
			word := fmt.Sprint("m", i%32)
			p.send(word)
			receives(t, ds, word)
		}
	})
}

func TestRequeuedMessageAmongPriorities(t *testing.T) {
	t.Parallel()
	for want, args := range map[string]client.Table{
		"c9 a2 b2": {"x-max-priority": 9},
		"c9 b2 a2": {"x-max-priority": 9, "x-requeue": "tail"},
		"a2 c9 b2": quorumQueue,
	} {
		onOneAndThree(t, func(t *testing.T, nodes []*broker) {
			nodes[1].peer(t, args) // this node knows the queue from before it had partitions
			p := nodes[0].peer(t, args)
			p.send("z1 a2 b2")
			p.gets("a2")
			p.send("c9")
			p.check(p.Close())
			nodes[0].peer(t, args).send("y1") // a copy at the tail is readable once it is durable
			nodes[1].peer(t, args).gets(want + " z1")
		})
	}
}

func TestAllPrioritiesExpireAndArePurged(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-queue-type": "quorum", "x-message-ttl": 1000}, func(q timedQueue) {
		p := peer{q.Channel, q.t}
		p.send("a1 b9")
		time.Sleep(600 * time.Millisecond)
		p.send("c9 d1 e5")
		time.Sleep(600 * time.Millisecond)
		q.expectCount(3)
		q.expectGet("c9", 2)
		if n, err := q.QueuePurge("q", false); n != 2 {
			q.t.Errorf("%d purged: %v", n, err)
		}
	})
}

func TestInvalidServiceArgumentsAreRefusedByName(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	for name, tables := range map[string][]client.Table{
		"x-max-priority":           {{"x-max-priority": -1}, {"x-max-priority": 256}, {"x-max-priority": "high"}},
		"x-single-active-consumer": {{"x-single-active-consumer": "yes"}},
		"x-delayed-retry-type":     {{"x-delayed-retry-type": "some", "x-delayed-retry-min": 1}},
		"x-delayed-retry-min":      {{"x-delayed-retry-type": "all"}, {"x-delayed-retry-min": -1}},
		"x-delayed-retry-max":      {{"x-delayed-retry-min": 5, "x-delayed-retry-max": 4}},
	} {
		for _, args := range tables {
			_, err := b.open().QueueDeclare("q", true, false, false, false, args)
			if refusedWith(t, err, wire.PreconditionFailed); !strings.Contains(err.Error(), name) {
				t.Errorf("%v: %v", args, err)
			}
		}
	}
}
