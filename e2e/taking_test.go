package e2e

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// What must never happen when messages are taken from a queue, and which test would see it. Tests
// without a package are in this folder.
//
//	never                                                  | test
//	two live claims cover one offset                       | TestEveryMessageIsSettledOnceByManyTakers, queue.TestOneClaimAtMostCoversAnOffset,
//	                                                       | queue.TestEveryMessageIsSettledOnce, queue.TestRandomHistoriesMatchTheModel
//	a message neither waits, nor is claimed, nor settled   | TestNothingIsLostWhenTheProcessIsKilled, queue.TestWhatADeadProcessHeldComesBack
//	an acknowledged message comes back                     | TestNothingIsLostWhenTheProcessIsKilled
//	a conditional write with a stale value goes through    | logstore.TestEveryCrashLeavesAWholePrefix and its model, queue.TestTakerWithAStaleCursorChangesNothing
//	a cancelled consumer's messages vanish or are given    | TestCancelledConsumerKeepsWhatItHas, queue.TestCancelledConsumersDeliveriesStayValid
//	away early                                             |
//	index records are left behind                          | TestIndexTopicSaysWhoHasWhat, TestNothingIsLostWhenTheProcessIsKilled
//
// What an earlier broker on the same idea did wrong, and the same:
//
//	the cursor was moved before the index was written      | TestNothingIsLostWhenTheProcessIsKilled
//	a message was claimed before a consumer with credit    | TestNothingIsTakenWithoutCredit, queue.TestNothingIsClaimedWithoutCredit
//	was chosen                                             |
//	the frame was sent before the record in memory stood   | TestEveryMessageIsSettledOnceByManyTakers: its consumers acknowledge at once
//	the sweep requeued what live consumers held            | TestSweepLeavesWhatLiveConsumersHold, queue.TestConsumerTimeoutGivesBack
//	it requeued the record behind the one that was meant   | TestWhatComesBackIsWhatWasGivenBack, queue.TestReturnedMessagesKeepTheirPlaceAndCount
//	it read all history again each minute                  | TestIndexTopicHoldsOnlyWhatIsOut
//	deliveries without acknowledgement were never deleted  | TestDeliveriesWithoutAcknowledgementAreDeleted, queue.TestNoAckDeliveriesAreDeleted
//	a dropped socket waited for minutes                    | TestDroppedSocketGivesBackAtOnce
//	deletions did not reach replicas                       | TestKafkaDoesNotSeeWhatWasSettled; there are no replicas yet
//	a queue with several partitions lost count             | TestTopicOfSeveralPartitionsKeepsCount
//	a Kafka reader that met only deleted offsets spun      | TestReaderOfDeletedOffsetsMovesOnAndWaits, kafka.TestFetchOfDeletedOffsetsMovesOnAndDoesNotSpin
//	all acknowledgements went through one map of the node  | amqp.TestLedgerAgreesWithAListOfTags, amqp.TestLedgerStaysSmallBehindAnOldEntry

// TestEveryMessageIsSettledOnceByManyTakers lets Gets and consumers of several connections take
// from one queue at the same time. Each message reaches one of them, once, is acknowledged at once,
// and its offset is in exactly one claim.
func TestEveryMessageIsSettledOnceByManyTakers(t *testing.T) {
	t.Parallel()
	const messages, connections = 6000, 5
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", deletesAtAck)
	// Who reads the index topic all the while sees the claims; those whose messages were settled
	// before it came are gone, which is as well.
	node := b.All()[len(b.All())-1] // b spreads its connections over nodes, which lag behind each other
	index := client.Kafka(t, node, kgo.ConsumeTopics(client.ClaimsTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	claimed := map[int64]int64{} // offset of a message, of its claim
	reading, stop := context.WithCancel(t.Context())
	// In a cluster a Get takes back what was claimed ahead, and it is claimed again. The earlier
	// record must be gone by then.
	checker, gone := client.Fetcher(t, node), map[int64]bool{}
	isReplaced := func(claim int64) bool {
		if _, known := gone[claim]; !known && len(b.All()) > 1 {
			// The later claim lies behind this one, so a fetch that works always gets past it.
			var live []*kgo.Record
			err := harness.Await(patience, "a fetch of the earlier claim", func() (err error) {
				live, err = client.FetchOn(t.Context(), checker, client.ClaimsTopic, map[int32]int64{0: claim})
				return err
			})
			if err != nil {
				t.Error(err)
			}
			gone[claim] = err == nil && (len(live) == 0 || live[0].Offset != claim)
		}
		return gone[claim]
	}
	var watch sync.WaitGroup
	watch.Go(func() {
		for reading.Err() == nil {
			index.PollFetches(reading).EachRecord(func(r *kgo.Record) {
				c := client.ParseClaim(t, r.Value)
				for _, o := range c.Offsets() {
					if other, twice := claimed[o]; twice && other != r.Offset && !isReplaced(other) {
						t.Errorf("offset %d is in the claims at %d and %d", o, other, r.Offset)
					}
					claimed[o] = r.Offset
				}
			})
		}
	})
	var mu sync.Mutex
	came := map[string]int{}
	var left atomic.Int64
	left.Store(messages)
	done := make(chan struct{})
	took := func(d amqp.Delivery) {
		mu.Lock()
		came[string(d.Body)]++
		mu.Unlock()
		if d.Redelivered {
			t.Errorf("%s is marked redelivered, and nobody gave it back", d.Body)
		}
		if err := d.Ack(false); err != nil {
			t.Errorf("acknowledging %s: %v", d.Body, err)
		}
		if left.Add(-1) == 0 {
			close(done)
		}
	}
	var takers sync.WaitGroup
	var gets, consumed atomic.Int64
	// Each kind of taker waits for the other's first message, so that neither can take them all.
	got, firstGet := context.WithTimeout(t.Context(), 2*patience)
	defer firstGet()
	delivered, firstDelivery := context.WithTimeout(t.Context(), 2*patience)
	defer firstDelivery()
	for range connections {
		c := client.DialAMQP(t, b)
		consumes, getting := client.OpenChannel(t, c), client.OpenChannel(t, c)
		must(t, consumes.Qos(20, 0, false))
		for range 2 {
			ds, err := consumes.Consume("orders", "", false, false, false, false, nil)
			must(t, err)
			takers.Go(func() {
				for d := range ds {
					took(d)
					consumed.Add(1)
					firstDelivery()
					<-got.Done()
				}
			})
		}
		takers.Go(func() {
			for left.Load() > 0 {
				d, ok, err := getting.Get("orders", false)
				if err != nil {
					t.Error(err)
					return
				}
				if ok {
					took(d)
					gets.Add(1)
					firstGet()
					<-delivered.Done()
				}
			}
			getting.Close() // a broken channel shows in what came
		})
		takers.Go(func() { <-done; consumes.Close() })
	}
	var feed sync.WaitGroup
	for p := range 3 {
		feed.Go(func() {
			client.PublishConfirmed(t, client.DialAMQP(t, b), "orders", client.Numbered(fmt.Sprint("p", p), messages/3)...)
		})
	}
	feed.Wait()
	select {
	case <-done:
	case <-time.After(2 * patience):
		t.Errorf("%d of %d messages did not come", left.Load(), messages)
		close(done)
	}
	takers.Wait()
	client.AwaitNoClaims(t, b)
	stop()
	watch.Wait()
	for m, n := range came {
		if n != 1 {
			t.Errorf("%s came %d times", m, n)
		}
	}
	if len(came) != messages {
		t.Errorf("%d different messages came, %d were published", len(came), messages)
	}
	if gets.Load() == 0 || consumed.Load() == 0 {
		t.Errorf("%d messages were got and %d consumed; both ways should have had some", gets.Load(), consumed.Load())
	}
	if first, next := client.Bounds(t, b, "orders"); first[0] != messages || next[0] != messages {
		t.Errorf("the drained queue's topic has the bounds %d and %d, expected %d", first[0], next[0], messages)
	}
	client.ExpectEmpty(t, client.OpenChannel(t, conn), "orders")
}

// TestGetAndConsumeShareProgress takes by turns with both.
func TestGetAndConsumeShareProgress(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	one, two := client.DialAMQP(t, b), client.DialAMQP(t, b)
	gets, consumes := client.OpenChannel(t, one), client.OpenChannel(t, two)
	client.Declare(t, gets, "orders", nil)
	client.PublishConfirmed(t, one, "orders", client.Numbered("m", 6)...)
	must(t, consumes.Qos(1, 0, false))
	expect := func(d amqp.Delivery, n int) {
		t.Helper()
		if want := fmt.Sprint("m ", n); string(d.Body) != want {
			t.Errorf("came %q, expected %q", d.Body, want)
		}
	}
	first := client.Get(t, gets, "orders")
	expect(first, 0)
	ds, err := consumes.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	d := client.Next(t, ds)
	expect(d, 1)
	expect(client.Get(t, gets, "orders"), 2)
	must(t, d.Ack(false))
	d = client.Next(t, ds)
	expect(d, 3)
	expect(client.Get(t, gets, "orders"), 4)
	must(t, first.Nack(false, true)) // the lowest that waits now
	// In a cluster the consumer's node learns of the requeue a moment later, and until then takes a
	// newer message.
	await(t, "the requeued message at the consumer's node", func() error {
		if n := client.Ready(t, consumes, "orders"); n != 2 {
			return fmt.Errorf("%d are ready", n)
		}
		return nil
	})
	must(t, d.Ack(false))
	d = client.Next(t, ds)
	expect(d, 0)
	if !d.Redelivered {
		t.Error("a message that was given back is not marked redelivered")
	}
	must(t, d.Ack(false))
	expect(client.Next(t, ds), 5)
	client.ExpectEmpty(t, gets, "orders")
}

// TestCancelledConsumerKeepsWhatItHas cancels a consumer: what it has is not given to others, can
// be acknowledged, and comes back only with the end of the channel.
func TestCancelledConsumerKeepsWhatItHas(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	other := client.OpenChannel(t, client.DialAMQP(t, b))
	for _, end := range []string{"channel", "connection"} {
		client.Declare(t, other, end, nil)
		client.PublishConfirmed(t, conn, end, client.Numbered("m", 10)...)
		c := client.DialAMQP(t, b)
		ch := client.OpenChannel(t, c)
		ds, err := ch.Consume(end, "tag", false, false, false, false, nil)
		must(t, err)
		var held []amqp.Delivery
		for range 10 {
			held = append(held, client.Next(t, ds))
		}
		must(t, ch.Cancel("tag", false))
		client.ExpectEmpty(t, other, end)
		for _, d := range held[:4] {
			must(t, d.Ack(false))
		}
		must(t, held[6].Ack(false))
		client.PublishConfirmed(t, conn, end, "late")
		if d := client.Get(t, other, end); string(d.Body) != "late" || d.Redelivered {
			t.Errorf("another one got %q, redelivered %v; expected the message that was published last", d.Body, d.Redelivered)
		}
		if end == "channel" {
			must(t, ch.Close())
		} else {
			must(t, c.Close())
		}
		// Both closes are answered when what was held is available.
		for _, want := range []string{"m 4", "m 5", "m 7", "m 8", "m 9"} {
			if d := client.Get(t, other, end); string(d.Body) != want || !d.Redelivered {
				t.Errorf("after the end of the %s came %q, redelivered %v; expected %q, redelivered", end, d.Body, d.Redelivered, want)
			}
		}
		client.ExpectEmpty(t, other, end)
	}
}

// TestDeliveriesWithoutAcknowledgementAreDeleted takes with no_ack: messages are gone when they are
// delivered, by Get and by Consume.
func TestDeliveriesWithoutAcknowledgementAreDeleted(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", deletesAtAck)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("m", 50)...)
	for i := range 10 {
		d, ok, err := ch.Get("orders", true)
		if err != nil || !ok || string(d.Body) != fmt.Sprint("m ", i) {
			t.Fatalf("got %q, %v, %v, expected message %d", d.Body, ok, err, i)
		}
	}
	ds, err := ch.Consume("orders", "tag", true, false, false, false, nil)
	must(t, err)
	for i := 10; i < 50; i++ {
		if d := client.Next(t, ds); string(d.Body) != fmt.Sprint("m ", i) {
			t.Fatalf("came %q, expected message %d", d.Body, i)
		}
	}
	must(t, conn.Close())
	first, end := client.Bounds(t, b, "orders")
	if first[0] != 50 || end[0] != 50 {
		t.Errorf("the topic has the bounds %d and %d, expected 50: delivered means deleted", first[0], end[0])
	}
	client.AwaitNoClaims(t, b)
	must(t, b.Restart())
	client.ExpectEmpty(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders")
}

// TestNothingIsTakenWithoutCredit has a consumer with credit for two of a hundred messages: it
// holds two, and the others are there for whoever asks.
func TestNothingIsTakenWithoutCredit(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", nil)
	must(t, ch.Qos(2, 0, false))
	ds, err := ch.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("m", 100)...)
	held := []amqp.Delivery{client.Next(t, ds), client.Next(t, ds)}
	client.Declare(t, ch, "synced", nil) // this syncs the claims too, and Kafka reads them only then
	var out []int64
	for _, c := range client.Claims(t, b) {
		out = append(out, c.Offsets()...)
	}
	slices.Sort(out)
	if !slices.Equal(out, []int64{0, 1}) {
		t.Errorf("the claims cover the offsets %v, expected those of the two that are out", out)
	}
	other := client.OpenChannel(t, client.DialAMQP(t, b))
	if n := client.Ready(t, other, "orders"); n != 98 {
		t.Errorf("%d messages wait, expected 98", n)
	}
	for i := 2; i < 100; i++ {
		if d := client.Get(t, other, "orders"); string(d.Body) != fmt.Sprint("m ", i) {
			t.Errorf("another one got %q, expected message %d", d.Body, i)
		} else {
			must(t, d.Ack(false))
		}
	}
	client.ExpectEmpty(t, other, "orders")
	for _, d := range held {
		must(t, d.Ack(false))
	}
	client.AwaitNoClaims(t, b)
}

// TestNothingIsLostUnderBackPressure has two consumers without a limit on a queue of which they get
// more than sockets and buffers hold. One stops reading: the other gets all but what the first has
// on its way, in order; the first gets the rest of it when it reads on; and each message comes
// once.
func TestNothingIsLostUnderBackPressure(t *testing.T) {
	t.Parallel()
	const messages, size = 2500, 16 << 10 // 40 MiB
	b := harness.Start(t, harness.Options{Args: []string{"--set", "amqp.delivery_buffer=64KiB"}})
	conn := client.DialAMQP(t, b)
	admin := client.OpenChannel(t, conn)
	client.Declare(t, admin, "orders", deletesAtAck)
	slow, sock := dialDeaf(t, b)
	late, err := slow.Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	sock.stop()
	bodies := client.Numbered("m", messages)
	for i := range bodies {
		bodies[i] += " " + strings.Repeat("x", size)
	}
	client.PublishConfirmed(t, conn, "orders", bodies...)
	came := map[string]bool{}
	took := func(d amqp.Delivery, last int) int {
		t.Helper()
		text, _, _ := strings.Cut(strings.TrimPrefix(string(d.Body), "m "), " ")
		n, err := strconv.Atoi(text)
		must(t, err)
		if n <= last || came[text] || d.Redelivered || len(d.Body) < size {
			t.Fatalf("message %d of %d bytes came behind %d, twice: %v, redelivered %v", n, len(d.Body), last, came[text], d.Redelivered)
		}
		came[text] = true
		must(t, d.Ack(false))
		return n
	}
	quick, err := client.OpenChannel(t, conn).Consume("orders", "", false, false, false, false, nil)
	must(t, err)
	last := -1
	await(t, "the consumer that reads to have all but what the other one has", func() error {
		for {
			select {
			case d := <-quick:
				last = took(d, last)
				continue
			default:
			}
			if n := client.Ready(t, admin, "orders"); n > 0 {
				return fmt.Errorf("%d messages wait", n)
			}
			return nil
		}
	})
	select {
	case <-slow.NotifyClose(make(chan *amqp.Error, 1)):
		t.Fatal("the consumer that did not read for a moment was cut off")
	default:
	}
	sock.goOn()
	last, both, slowly := -1, last, 0
	for len(came) < messages {
		select {
		case d := <-late:
			last = took(d, last)
			slowly++
		case d := <-quick:
			both = took(d, both)
		case <-time.After(patience):
			t.Fatalf("%d of %d messages came", len(came), messages)
		}
	}
	t.Logf("%d messages were on their way to the consumer that did not read", slowly)
	if slowly == 0 || slowly > messages/2 {
		t.Errorf("%d of %d messages went to the consumer that did not read; expected what its sockets and 64 KiB hold", slowly, messages)
	}
	await(t, "the queue to be empty", func() error {
		first, next := client.Bounds(t, b, "orders")
		if first[0] != messages || next[0] != messages {
			return fmt.Errorf("its bounds are %d and %d", first[0], next[0])
		}
		return nil
	})
	client.AwaitNoClaims(t, b)
}

// texts returns the bodies of messages.
func texts(ds []amqp.Delivery) string {
	all := make([]string, len(ds))
	for i, d := range ds {
		all[i] = string(d.Body)
	}
	return strings.Join(all, ", ")
}
