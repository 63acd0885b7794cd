package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestDroppedSocketGivesBackAtOnce breaks a connection: what it held is delivered to others long
// before any timeout could have passed.
func TestDroppedSocketGivesBackAtOnce(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	waiting := client.OpenChannel(t, conn)
	client.Declare(t, waiting, "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("m", 20)...)
	broken := client.DialToDrop(t, b)
	ch := client.OpenChannel(t, broken.Connection)
	ds, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	for range 20 {
		client.Next(t, ds)
	}
	back, err := waiting.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	began := time.Now()
	broken.Drop()
	for i := range 20 {
		if d := client.Next(t, back); string(d.Body) != fmt.Sprint("m ", i) || !d.Redelivered {
			t.Errorf("delivery %d is %q, redelivered %v", i, d.Body, d.Redelivered)
		}
	}
	// The heartbeat is a minute, and a client counts as dead after two of them.
	if took := time.Since(began); took > patience {
		t.Errorf("it took %v until what the broken connection held came back", took)
	}
}

// TestWhatComesBackIsWhatWasGivenBack settles some messages of a claim and gives others back:
// exactly those come again, in their order or at the tail, marked and counted.
func TestWhatComesBackIsWhatWasGivenBack(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	for placement, want := range map[string][]string{
		"original": {"m 1", "m 3", "m 4", "m 7", "m 8", "m 9"},
		"tail":     {"m 8", "m 9", "m 3", "m 7", "m 1", "m 4"},
	} {
		client.Declare(t, ch, placement, amqp.Table{"x-requeue": placement, "x-delivery-limit": 5}) // the limit shows the counter
		client.PublishConfirmed(t, conn, placement, client.Numbered("m", 10)...)
		var ds []amqp.Delivery
		for range 8 {
			ds = append(ds, client.Get(t, ch, placement))
		}
		must(t, ds[0].Ack(false))
		must(t, ds[3].Nack(false, true))
		must(t, ds[5].Reject(false))
		must(t, ds[7].Reject(true))
		must(t, ds[2].Ack(false))
		must(t, ds[6].Ack(false))
		must(t, ds[4].Nack(true, true)) // with 1
		var came []amqp.Delivery
		for range want {
			came = append(came, client.Get(t, ch, placement))
		}
		client.ExpectEmpty(t, ch, placement)
		if got := texts(came); got != strings.Join(want, ", ") {
			t.Errorf("%s: came %s, expected %s", placement, got, strings.Join(want, ", "))
		}
		for _, d := range came {
			back := string(d.Body) != "m 8" && string(d.Body) != "m 9"
			count, _ := d.Headers["x-acquired-count"].(int64)
			if d.Redelivered != back || (count == 1) != back {
				t.Errorf("%s: %s is redelivered %v and was acquired %d times before; it came back: %v", placement, d.Body, d.Redelivered, count, back)
			}
			must(t, d.Ack(false))
		}
	}
	client.AwaitNoClaims(t, b)
}

// TestOrderIsKeptWhenMessagesComeBack gives messages back again and again, by every way there is,
// and drains: each queue comes in the order of its publishing.
//
// A node of a cluster may serve a message before it has heard that an earlier one came back at
// another node. The order is promised from the moment on at which the node itself says that all
// messages wait, so each channel asks its own node before it gets any.
func TestOrderIsKeptWhenMessagesComeBack(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	admin := client.OpenChannel(t, conn)
	client.Declare(t, admin, "orders", nil)
	awaitAll := func(ch *amqp.Channel) {
		t.Helper()
		await(t, "all messages to wait", func() error {
			if n := client.Ready(t, ch, "orders"); n != 200 {
				return fmt.Errorf("%d wait", n)
			}
			return nil
		})
	}
	client.PublishConfirmed(t, conn, "orders", client.Numbered("m", 200)...)
	for range 30 {
		c := client.DialToDrop(t, b)
		ch := client.OpenChannel(t, c.Connection)
		awaitAll(ch)
		var held []amqp.Delivery
		for range 1 + r.IntN(40) {
			held = append(held, client.Get(t, ch, "orders"))
		}
		if !slices.IsSortedFunc(held, func(x, y amqp.Delivery) int { return number(t, x) - number(t, y) }) {
			t.Fatalf("what one channel got is not in order: %s", texts(held))
		}
		switch r.IntN(5) {
		case 0:
			must(t, held[r.IntN(len(held))].Nack(true, true))
			must(t, ch.Close())
		case 1:
			for _, i := range r.Perm(len(held)) {
				must(t, held[i].Nack(false, true))
			}
			must(t, ch.Close())
		case 2:
			//lint:ignore SA1019 clients that call it exist
			must(t, ch.Recover(true))
			must(t, ch.Close())
		case 3:
			must(t, c.Close())
		case 4:
			c.Drop()
		}
	}
	awaitAll(admin)
	for i := range 200 {
		if d := client.Get(t, admin, "orders"); number(t, d) != i {
			t.Fatalf("drained in the wrong order: %q came at place %d", d.Body, i)
		} else {
			must(t, d.Ack(false))
		}
	}
	client.ExpectEmpty(t, admin, "orders")
	client.AwaitNoClaims(t, b)
}

// number returns the number at the end of a text of numbered.
func number(t testing.TB, d amqp.Delivery) int {
	t.Helper()
	_, text, _ := strings.Cut(string(d.Body), " ")
	n, err := strconv.Atoi(text)
	must(t, err)
	return n
}

// TestSweepLeavesWhatLiveConsumersHold waits until the sweep has taken a message away from a
// consumer that held it for too long, twice, and sees that what others hold in queues without a
// timeout stays theirs.
func TestSweepLeavesWhatLiveConsumersHold(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	holder := client.OpenChannel(t, conn)
	client.Declare(t, holder, "orders", deletesAtAck)
	client.Declare(t, holder, "hurried", amqp.Table{"x-consumer-timeout": int32(500)})
	client.PublishConfirmed(t, conn, "orders", client.Numbered("m", 10)...)
	client.PublishConfirmed(t, conn, "hurried", "h")
	ds, err := holder.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	var held []amqp.Delivery
	for range 9 {
		held = append(held, client.Next(t, ds))
	}
	for round := range 2 {
		slow := client.OpenChannel(t, client.DialAMQP(t, b))
		closed := slow.NotifyClose(make(chan *amqp.Error, 1))
		d := client.Get(t, slow, "hurried")
		if d.Redelivered != (round > 0) {
			t.Errorf("in round %d redelivered is %v", round, d.Redelivered)
		}
		select {
		case e := <-closed:
			if e == nil || e.Code != amqp.PreconditionFailed {
				t.Errorf("the channel that held a message for too long was closed with %v, expected 406", e)
			}
		case <-time.After(patience):
			t.Fatal("nobody took the message away from who held it for too long")
		}
	}
	held = append(held, client.Next(t, ds))
	other := client.OpenChannel(t, client.DialAMQP(t, b))
	client.ExpectEmpty(t, other, "orders")
	for i, d := range held {
		if number(t, d) != i || d.Redelivered {
			t.Errorf("delivery %d is %q, redelivered %v", i, d.Body, d.Redelivered)
		}
		must(t, d.Ack(false))
	}
	await(t, "the acknowledged messages to be gone", func() error {
		if first, end := client.Bounds(t, b, "orders"); first[0] != 10 || end[0] != 10 {
			return fmt.Errorf("the bounds are %d and %d", first[0], end[0])
		}
		return nil
	})
}

// TestCountersSurviveRestartAndCrash gives a message back in several ways, with an orderly end and
// a crash of the broker between them: x-acquired-count counts every return, x-delivery-count those
// that speak against the message.
func TestCountersSurviveRestartAndCrash(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "jobs", amqp.Table{"x-queue-type": "quorum"})
	client.Declare(t, ch, "other", nil)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "jobs", "m")
	expect := func(acquired, failed int64) amqp.Delivery {
		t.Helper()
		d := client.Get(t, ch, "jobs")
		a, _ := d.Headers["x-acquired-count"].(int64)
		f, _ := d.Headers["x-delivery-count"].(int64)
		if a != acquired || f != failed || d.Redelivered != (acquired > 0) {
			t.Errorf("acquired %d times and failed %d times before, redelivered %v; expected %d, %d", a, f, d.Redelivered, acquired, failed)
		}
		return d
	}
	must(t, expect(0, 0).Reject(true))
	must(t, expect(1, 1).Nack(false, true))
	must(t, expect(2, 1).Reject(true))
	expect(3, 2)
	//lint:ignore SA1019 clients that call it exist; it is another return that says nothing against the message
	must(t, ch.Recover(true))
	must(t, b.Restart())
	ch = client.OpenChannel(t, client.DialAMQP(t, b))
	expect(4, 2)
	client.PublishConfirmed(t, client.DialAMQP(t, b), "other", "so that the claim is on the disk")
	must(t, b.Kill())
	must(t, b.Start())
	ch = client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, expect(5, 2).Ack(false))
	client.ExpectEmpty(t, ch, "jobs")
	client.AwaitNoClaims(t, b)
}

// A message whose consumers break off is delivered four times with a limit of 3, although the
// broker is killed half-way. Then it is in the dead-letter queue once, and counted.
func TestMessageThatBreaksItsConsumersIsDeadLettered(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", amqp.Table{"x-delivery-limit": 3, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	client.Declare(t, client.OpenChannel(t, conn), "dead", nil)
	client.PublishConfirmed(t, conn, "jobs", "poison")
	for i := range 4 {
		if i == 2 {
			client.PublishConfirmed(t, conn, "jobs", "good") // the confirm shows that the counters are on the disk
			must(t, b.Kill())
			must(t, b.Start())
		}
		c := client.DialToDrop(t, b)
		d := client.Get(t, client.OpenChannel(t, c.Connection), "jobs")
		if string(d.Body) != "poison" || d.Redelivered != (i > 0) {
			t.Fatalf("delivery %d is %q, redelivered %v", i, d.Body, d.Redelivered)
		}
		c.Drop()
		admin := client.OpenChannel(t, client.DialAMQP(t, b))
		await(t, "the broker to notice", func() error {
			if n, want := client.Ready(t, admin, "jobs"), []int{1, 1, 2, 1}[i]; n != want {
				return fmt.Errorf("%d messages wait, expected %d", n, want)
			}
			return nil
		})
		must(t, b.Settle())
	}
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	d := client.Get(t, ch, "jobs")
	if string(d.Body) != "good" {
		t.Errorf("behind it came %q", d.Body)
	}
	must(t, d.Ack(false))
	// The last break changes no count of jobs, so the loop has not waited for it.
	await(t, "the dead letter", func() error {
		if n := client.Ready(t, ch, "dead"); n != 1 {
			return fmt.Errorf("the dead-letter queue has %d messages", n)
		}
		return nil
	})
	client.ExpectEmpty(t, ch, "jobs")
	client.AwaitNoClaims(t, b)
	await(t, "the counter of messages over the limit", func() error { // it rises after the commit
		if n, err := figure(b, "polylog_queue_over_limit_total"); err != nil || n != 1 {
			return fmt.Errorf("it is %v, %v", n, err)
		}
		return nil
	})
}
