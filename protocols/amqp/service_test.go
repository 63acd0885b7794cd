package amqp

import (
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

var (
	singleActive       = client.Table{"x-single-active-consumer": true}
	singleActiveQuorum = client.Table{"x-single-active-consumer": true, "x-queue-type": "quorum"}
)

func withPriority(n int) client.Table { return client.Table{"x-priority": n} }

func TestLowerConsumerPrioritiesGetWhatHigherOnesHaveNoCreditFor(t *testing.T) {
	t.Parallel()
	onOneAndThree(t, func(t *testing.T, nodes []*broker) {
		p, h := nodes[0].peer(t, nil), nodes[2].peer(t, nil)
		low := p.subscribe(0, withPriority(-1))
		usual := nodes[1].peer(t, nil).subscribe(2, nil)
		high := h.subscribe(3, withPriority(10))
		h.check(h.Qos(3, 0, false)) // the broker answers this after it has admitted the consumer
		p.send("a b c d e f g")
		receives(t, high, "a b c")
		receives(t, usual, "d e")
		receives(t, low, "f g")
		h.check(h.Close())
		receives(t, low, "a b c")
	})
}

func TestSingleActiveConsumerHandsOverInOrderOfArrival(t *testing.T) {
	t.Parallel()
	for _, args := range []client.Table{singleActive, singleActiveQuorum} {
		onOneAndThree(t, func(t *testing.T, nodes []*broker) {
			var peers []peer
			var lines []<-chan client.Delivery
			for i := range 12 {
				peers = append(peers, nodes[2-i%3].peer(t, args))
				lines = append(lines, peers[i].subscribe(2, nil))
			}
			nodes[0].peer(t, args).send("a b c d e f")
			receives(t, lines[0], "a b")
			peers[0].check(peers[0].Cancel("c", false)) // it keeps a and b
			for i := 1; i < len(peers); i++ {
				receives(t, lines[i], "c d") // the requeued messages, not e and f
				for _, waiting := range lines[i+1:] {
					nothing(t, waiting)
				}
				peers[i].check(peers[i].Close())
			}
		})
	}
}

func TestOnlyAQuorumQueueActivatesAHigherPriority(t *testing.T) {
	t.Parallel()
	for yields, args := range map[bool]client.Table{false: singleActive, true: singleActiveQuorum} {
		onOneAndThree(t, func(t *testing.T, nodes []*broker) {
			p := nodes[0].peer(t, args)
			first := p.subscribe(0, nil)
			p.send("a")
			held := receives(t, first, "a")
			higher := nodes[1].peer(t, args).subscribe(0, withPriority(1))
			p.send("b c")
			if !yields {
				receives(t, first, "b c")
				return
			}
			nodes[0].ready("q", 2) // nobody is served while the first consumer holds a message
			p.check(held.Nack(false, true))
			receives(t, higher, "a b c")
		})
	}
}

func TestRefusedSubscriptions(t *testing.T) {
	t.Parallel()
	_, nodes := newCluster(t, 1)
	nodes[0].peer(t, singleActive)
	consume := func(exclusive bool, args client.Table) error {
		_, err := nodes[0].open().Consume("q", "", false, exclusive, false, false, args)
		return err
	}
	refusedWith(t, consume(true, nil), wire.AccessRefused)
	refusedWith(t, consume(false, client.Table{"x-priority": "high"}), wire.PreconditionFailed)
	refusedWith(t, consume(false, client.Table{"x-consumer-timeout": -1}), wire.PreconditionFailed)
}

// sweepAfter lets time pass and then runs the sweep for consumer timeouts.
func (q timedQueue) sweepAfter(d time.Duration) {
	q.t.Helper()
	time.Sleep(d)
	_, err := q.b.queues.Sweep(q.t.Context())
	q.check(err)
}

func TestConsumerTimeoutComesFromTheConsumerThenTheQueueThenItsType(t *testing.T) {
	t.Parallel()
	allDay := 24 * time.Hour
	if testing.Short() { // the broker's timers tick all day, which takes long under the race detector
		allDay = time.Hour
	}
	after := func(ms int) client.Table { return client.Table{"x-consumer-timeout": ms} }
	// The cases share one broker, so that the day passes only once. They are sorted by duration.
	cases := []struct {
		queue, consumer client.Table
		holds           time.Duration
	}{
		{nil, after(2000), 2 * time.Second},
		{after(1000), after(5000), 5 * time.Second},
		{quorumQueue, nil, 30 * time.Minute},
		{nil, nil, allDay},
		{quorumQueue, after(0), allDay},
	}
	inBubble(t, func(t *testing.T, b *broker) {
		var checks []func()
		for i, c := range cases {
			q := b.timedQueue(t, fmt.Sprint("q", i), c.queue)
			cancels := q.NotifyCancel(make(chan string, 1))
			q.put("a", "")
			deliveries, err := q.Consume(q.name, "", false, false, false, false, c.consumer)
			q.check(err)
			d := receives(t, deliveries, "a")
			due := time.Now().Add(c.holds)
			checks = append(checks, func() {
				q.sweepAfter(time.Until(due) - time.Millisecond)
				q.expectCount(0)
				q.sweepAfter(time.Millisecond)
				if cancelled := len(cancels) == 1; cancelled == (c.holds == allDay) {
					t.Fatalf("%+v: cancelled is %v", c, cancelled)
				}
				q.check(d.Ack(false)) // a late ack is no error and settles nothing
				q.expectCount(len(cancels))
			})
		}
		for _, check := range checks {
			check()
		}
	})
}

func TestCountersAfterEveryKindOfRequeue(t *testing.T) {
	t.Parallel()
	for how, fails := range map[string]bool{
		"nack": false, "reject": true, "recover": false, "channel close": true, "channel error": true,
		"connection close": true, "connection loss": true, "consumer timeout": false, "broker crash": false,
	} {
		for kind, args := range map[string]client.Table{
			"classic": {}, "limited": {"x-delivery-limit": 9}, "quorum": {"x-queue-type": "quorum"},
		} {
			t.Run(how+", "+kind, func(t *testing.T) {
				b := newBroker(t)
				args["x-consumer-timeout"] = 1
				b.peer(t, args).send("a")
				for round := range int64(3) {
					var want client.Table
					if round > 0 && kind != "classic" {
						want = client.Table{"x-acquired-count": round}
					}
					if round > 0 && fails && kind == "quorum" {
						want["x-delivery-count"] = round
					}
					var d client.Delivery
					if d, b = getAndRequeue(t, b, how); d.Redelivered != (round > 0) || !maps.Equal(d.Headers, want) {
						t.Fatalf("delivery %d: redelivered %v, headers %v, want %v", round, d.Redelivered, d.Headers, want)
					}
					b.ready("q", 1)
				}
			})
		}
	}
}

// getAndRequeue takes a message and makes it come back. It returns the broker that has it then.
func getAndRequeue(t *testing.T, b *broker, how string) (client.Delivery, *broker) {
	p, sock := peer{t: t}, b.connect().sock
	conn, err := client.DialConfig("amqp://guest:guest@"+b.addr, client.Config{Dial: func(_, _ string) (net.Conn, error) { return sock, nil }})
	p.check(err)
	p.Channel, err = conn.Channel()
	p.check(err)
	d := p.gets("a")
	switch how {
	case "nack":
		err = d.Nack(false, true)
	case "reject":
		err = d.Reject(true)
	case "recover":
		//lint:ignore SA1019 clients that are old may use it
		err = p.Recover(true)
	case "channel close":
		err = p.Close()
	case "channel error":
		err = p.Ack(d.DeliveryTag+1, false)
	case "connection close":
		err = conn.Close()
	case "connection loss":
		err = sock.Close()
	case "consumer timeout":
		seed.Await(t, "the timeout", func() bool {
			_, err = b.queues.Sweep(t.Context())
			return p.IsClosed()
		})
	case "broker crash":
		_, err = b.store.Commit(t.Context(), logstore.Txn{}) // the claim reaches the disk
		b = b.afterPowerCut()
	}
	p.check(err)
	return d, b
}

func TestWaitingSingleActiveConsumerMakesNoRoomInAFullQueue(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	args := client.Table{"x-single-active-consumer": true, "x-max-length": 1, "x-overflow": "reject-publish"}
	p := b.peer(t, args)
	active := p.subscribe(1, nil)
	b.peer(t, args).subscribe(0, nil)
	p.send("a")
	receives(t, active, "a")
	p.send("b")
	if confirm, err := p.PublishWithDeferredConfirm("", "q", false, false, client.Publishing{}); err != nil || confirm.Wait() {
		t.Errorf("a message over the limit was not refused: %v", err)
	}
}

func TestRetriesEndAsDeadLettersThatKeepTheirPriority(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{
		"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 1000, "x-delivery-limit": 1,
		"x-max-length": 2, "x-message-ttl": 5000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	}, func(q timedQueue) {
		p := peer{q.Channel, q.t}
		_, err := q.QueueDeclare("dead", true, false, false, false, quorumQueue)
		q.check(err)
		p.send("a9")
		q.check(p.gets("a9").Reject(true))
		p.send("b1 c5")
		q.expectCount(2) // the delayed message takes no room
		time.Sleep(2 * time.Second)
		_, err = q.b.queues.NewRetrier().Round(q.t.Context())
		q.check(err)
		q.check(p.gets("a9").Reject(true))
		time.Sleep(3 * time.Second)
		q.expectCount(0)
		time.Sleep(time.Second)
		for _, want := range [][2]string{{"a9", "delivery_limit"}, {"c5", "expired"}, {"b1", "maxlen"}} {
			if d, _, err := q.Get("dead", true); string(d.Body) != want[0] || d.Headers["x-first-death-reason"] != want[1] {
				q.t.Fatalf("got %q with %v, want %v: %v", d.Body, d.Headers, want, err)
			}
		}
	})
}

func TestMessagesRequeuedBeforeACancelReachTheSuccessorFirst(t *testing.T) {
	t.Parallel()
	onOneAndThree(t, func(t *testing.T, nodes []*broker) {
		const held = 200
		p := nodes[0].peer(t, singleActive)
		first, second := p.subscribe(held, nil), nodes[1].peer(t, singleActive).subscribe(0, nil)
		p.send(strings.Repeat("a ", held) + "b")
		receives(t, first, strings.Repeat("a ", held))
		p.check(p.Flow(false)) // or the first consumer would get its messages again
		// Alternating methods take a transaction each, so the requeues are slower than the cancel.
		for tag := uint64(1); tag < held; tag += 2 {
			p.check(p.Nack(tag, false, true))
			p.check(p.Reject(tag+1, true))
		}
		p.check(p.Cancel("c", false))
		receives(t, second, strings.Repeat("a ", held)+"b")
	})
}
