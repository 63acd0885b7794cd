package imports_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// A source loses a part of a message when it gives it to a reader of another protocol than its
// publisher's. These tests mix both kinds in one queue.

func (s rabbitSide) session10() *amqp10.Session {
	s.t.Helper()
	conn, err := amqp10.Dial(s.t.Context(), "amqp://"+s.amqp, &amqp10.ConnOptions{
		SASLType: amqp10.SASLTypePlain("mover", sourcePassword), HostName: "vhost:shop",
	})
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(s.t.Context(), nil)
	must(s.t, err)
	return session
}

// isOf10 says which of the mixed messages are published by AMQP 1.0.
func isOf10(i int) bool { return i%7 == 2 || i%7 == 3 || i%7 == 5 }

// messageOf10 has a uuid unless i is 0. RabbitMQ ends a connection of 0-9-1 that would get one.
func messageOf10(i int) *amqp10.Message {
	var customer any = amqp10.UUID{byte(i)}
	if i == 0 {
		customer = "none"
	}
	return &amqp10.Message{
		Header: &amqp10.MessageHeader{Durable: true, Priority: 4}, Data: [][]byte{[]byte(strconv.Itoa(i))},
		Properties:            &amqp10.MessageProperties{MessageID: uint64(i), Subject: new("placed"), GroupSequence: new(uint32(i))},
		ApplicationProperties: map[string]any{"customer": customer},
	}
}

func headersOf091(i int) amqp.Table {
	return amqp.Table{"limits": []any{nil, int32(i)}, "stamps": amqp.Table{"by": "me"}}
}

func (s rabbitSide) publishMixed(ch *amqp.Channel, queue string, n int) {
	sender, err := s.session10().NewSender(s.t.Context(), "/queues/"+queue, nil)
	must(s.t, err)
	for i := range n {
		if isOf10(i) {
			must(s.t, sender.Send(s.t.Context(), messageOf10(i), nil))
			continue
		}
		confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte(strconv.Itoa(i)), Headers: headersOf091(i)})
		if err != nil || !confirm.Wait() {
			s.t.Fatalf("message %d for %s is not confirmed: %v", i, queue, err)
		}
	}
}

// wantMessage takes a queue's next message by the protocol of its publisher.
func (s rabbitSide) wantMessage(queue string, i int, by10 bool) {
	s.t.Helper()
	if !by10 {
		d := client.Get(s.t, s.channel(), queue)
		if string(d.Body) != strconv.Itoa(i) || !reflect.DeepEqual(d.Headers, headersOf091(i)) {
			s.t.Fatalf("message %d of %s is %q with the headers %v", i, queue, d.Body, d.Headers)
		}
		must(s.t, d.Ack(false))
		return
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	receiver, err := s.session10().NewReceiver(ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: -1})
	must(s.t, err)
	must(s.t, receiver.IssueCredit(1))
	got, err := receiver.Receive(ctx, nil)
	must(s.t, err)
	if want := messageOf10(i); !reflect.DeepEqual([]any{got.Data, got.Properties, got.ApplicationProperties}, []any{want.Data, want.Properties, want.ApplicationProperties}) {
		s.t.Fatalf("message %d of %s is %q with %+v and %v", i, queue, got.Data, got.Properties, got.ApplicationProperties)
	}
	must(s.t, receiver.AcceptMessage(ctx, got))
}

// wantMixed takes these messages of publishMixed.
func (s rabbitSide) wantMixed(queue string, numbers ...int) {
	s.t.Helper()
	for _, i := range numbers {
		s.wantMessage(queue, i, isOf10(i))
	}
}

func TestAnImportReadsEachMessageByItsOwnProtocol(t *testing.T) {
	t.Parallel()
	source := harness.Start(t, harness.Options{Alone: true})
	importMixed(t, rabbitSide{t, source.AMQP, source.HTTP}, harness.Start(t, harness.Options{}), " -read-by both")
}

func importMixed(t *testing.T, there rabbitSide, b *harness.Broker, flags string) {
	const n = 15
	here := rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{
		"jobs": nil, "safe": {"x-queue-type": "quorum"}, "again": {"x-queue-type": "quorum"}, "touchy": quorumWithLimit(1), "tired": quorumWithLimit(2),
	})
	for _, queue := range []string{"jobs", "safe", "again"} {
		there.publishMixed(ch, queue, n)
	}
	must(t, publishNumbered(ch, "touchy", 0, 2))
	// A consumer has had the first messages of one queue before.
	other := there.channel()
	client.Get(t, other, "again")
	client.Get(t, other, "again")
	must(t, other.Close())
	client.AwaitReady(t, ch, "again", n)
	// The first two of these survive just one more return.
	there.publishMixed(ch, "tired", 5)
	other = there.channel()
	client.Get(t, other, "tired")
	client.Get(t, other, "tired")
	must(t, other.Close())
	client.AwaitReady(t, ch, "tired", 5)

	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http + " -vhosts shop"
	importSays(t, b, line+flags, 1, "shop jobs 15 0 15 0 15", "shop safe 15 0 15 0 15", "shop again 15 0 15 2 15",
		"left: queue 'touchy' in vhost 'shop': its delivery limit is below 2", "has left 1 object")
	for _, queue := range []string{"jobs", "safe", "again"} {
		for i := range n {
			here.wantMixed(queue, i)
		}
	}
	here.wantMixed("tired", 0, 1, 2, 3, 4)
	importSays(t, b, line+" -read-by 1.0", 0, "shop touchy 2 0 2 0 2")
	here.wantNumbered("touchy", 0, 2, nil)
}

func TestAnImportLosesNothingWhenAQueueShifts(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	const n = 12
	full := amqp.Table{"x-max-length": int32(n), "x-overflow": "reject-publish"}
	ch, local := there.furnish(map[string]amqp.Table{"near": nil, "far": nil}), here.furnish(map[string]amqp.Table{"near": full, "far": full})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	// The import holds the messages 0 and 1 while another consumer takes some that it has seen. Then 4
	// comes in the place of a message of 1.0, or 11 in the place of 4.
	shifts := map[string]int{"near": 1, "far": 7}
	for queue := range shifts {
		there.publishMixed(ch, queue, n)
		must(t, publishNumbered(local, queue, 0, n))
	}
	run := startImport(t, b, fmt.Sprintf("rabbitmq http://mover:%s@%s -vhosts shop -definitions=false -read-by both -patience 5m", sourcePassword, there.http))
	for queue, shift := range shifts {
		await(t, "the wait for room", func() error { return run.says("'" + queue + "' in vhost 'shop': the queue is at its length limit") })
		client.AwaitReady(t, ch, queue, n-2)
		for range shift {
			must(t, client.Get(t, ch, queue).Ack(false))
		}
		_, err := local.QueuePurge(queue, false)
		must(t, err)
	}
	run.ends(t, 1, "shop far 12 0 5 0 5", "shop near 12 0 11 0 11", "7 of its 12 messages are neither here nor at the source", "has left 2 objects")
	here.wantMixed("near", 0, 1, 3, 4, 5, 6, 7, 8, 9, 10, 11)
	here.wantMixed("far", 0, 1, 9, 10, 11)
}

func (s rabbitSide) send10(queue string, priority uint8) {
	sender, err := s.session10().NewSender(s.t.Context(), "/queues/"+queue, nil)
	must(s.t, err)
	m := messageOf10(0)
	m.Header.Priority = priority
	must(s.t, sender.Send(s.t.Context(), m, nil))
}

// publishAlike fills a queue with equal bodies. Each 1 among the kinds is published by AMQP 1.0.
func (s rabbitSide) publishAlike(ch *amqp.Channel, queue, kinds string) {
	for i, kind := range kinds {
		if kind == '1' {
			s.send10(queue, 1)
		} else {
			must(s.t, ch.Publish("", queue, false, false, amqp.Publishing{Body: []byte("0"), Priority: 1, Headers: headersOf091(0)}))
		}
		client.AwaitReady(s.t, ch, queue, i+1)
	}
}

func TestAnImportWarnsWhenAMessageCanPassForAnother(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{"alike": nil})
	local := here.furnish(map[string]amqp.Table{"alike": {"x-max-length": int32(5), "x-overflow": "reject-publish"}})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	there.publishAlike(ch, "alike", "01011")
	must(t, publishNumbered(local, "alike", 0, 5))
	run := startImport(t, b, fmt.Sprintf("rabbitmq http://mover:%s@%s -vhosts shop -definitions=false -read-by both -patience 5m", sourcePassword, there.http))
	// The import holds the first message while another consumer takes two. Then the last one comes in
	// the place of the third.
	await(t, "the wait for room", func() error { return run.says("the queue is at its length limit") })
	client.AwaitReady(t, ch, "alike", 4)
	for range 2 {
		must(t, client.Get(t, ch, "alike").Ack(false))
	}
	_, err := local.QueuePurge("alike", false)
	must(t, err)
	run.ends(t, 1, "shop alike 5 0 3 0 3", "one of AMQP 1.0 may have come by 0-9-1")
}

func TestAnImportLooksAtMessagesThatOvertake(t *testing.T) {
	t.Parallel()
	source := harness.Start(t, harness.Options{Alone: true})
	importOvertaken(t, rabbitSide{t, source.AMQP, source.HTTP}, harness.Start(t, harness.Options{}))
}

// importOvertaken publishes an urgent message by AMQP 1.0 between the two readings of a queue. It
// comes in the place of a message of 0-9-1, or of one of 1.0. All have the same body.
func importOvertaken(t *testing.T, there rabbitSide, b *harness.Broker) {
	here := rabbitSide{t, b.AMQP, b.HTTP}
	kinds := map[string]string{"second": "010", "third": "01100"}
	ranked, full := amqp.Table{"x-max-priority": int32(9)}, amqp.Table{"x-max-length": int32(8), "x-overflow": "reject-publish"}
	ch, local := there.furnish(map[string]amqp.Table{"second": ranked, "third": ranked}), here.furnish(map[string]amqp.Table{"second": full, "third": full})
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	for queue, of := range kinds {
		there.publishAlike(ch, queue, of)
	}
	// The import waits for room with the second message of one queue, and the first of the other.
	must(t, errors.Join(publishNumbered(local, "second", 0, 7), publishNumbered(local, "third", 0, 8)))
	run := startImport(t, b, fmt.Sprintf("rabbitmq http://mover:%s@%s -vhosts shop -queues second|third -definitions=false -read-by both -follow", sourcePassword, there.http))
	for queue, fillers := range map[string]int{"second": 7, "third": 8} {
		await(t, "the wait for room", func() error { return run.says("'" + queue + "' in vhost 'shop': the queue is at its length limit") })
		there.send10(queue, 9)
		for range fillers {
			must(t, client.Get(t, local, queue).Ack(false))
		}
		client.AwaitReady(t, local, queue, len(kinds[queue])+1)
	}
	run.cancel()
	run.ends(t, 0, "shop second 3 0 4 0 4", "shop third 5 0 6 0 6")
	for queue, want := range map[string]string{"second": "0110", "third": "011100"} {
		for _, kind := range want {
			here.wantMessage(queue, 0, kind == '1')
		}
	}
}

func TestRealRabbitMQMovesInByBothProtocols(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	importMixed(t, there, b, "")
	importOvertaken(t, there, harness.Start(t, harness.Options{}))

	// RabbitMQ fails when it gives a decimal to AMQP 1.0, and a stream's uuid to 0-9-1.
	here, price := rabbitSide{t, b.AMQP, b.HTTP}, amqp.Table{"price": amqp.Decimal{Scale: 2, Value: 199}}
	ch := there.furnish(map[string]amqp.Table{"log": {"x-queue-type": "stream"}, "worn": quorumWithLimit(2)})
	for _, queue := range []string{"jobs", "safe"} {
		must(t, errors.Join(publishNumbered(ch, queue, 0, 3), ch.Publish("", queue, false, false, amqp.Publishing{Headers: price}), publishNumbered(ch, queue, 3, 6)))
	}
	there.publishMixed(ch, "log", 3)
	must(t, publishNumbered(ch, "worn", 0, 1))
	for range 2 {
		must(t, client.Get(t, ch, "worn").Reject(true))
	}
	client.AwaitReady(t, ch, "worn", 1)
	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http + " -vhosts shop -finish"
	importSays(t, b, line, 1, "3 stream, finished", "shop worn 1 0 1 1 1", "shop safe 7 6 1 0 1",
		"left: a part of a message of queue 'worn'", "left: queue 'safe'", "such as a decimal header", "has left 2 objects")
	importSays(t, b, line+" -queues safe -read-by 0-9-1", 0, "shop safe 6 0 6")
	for _, queue := range []string{"jobs", "safe"} {
		local := here.channel()
		for i, want := range []string{"0", "1", "2", "", "3", "4", "5"} {
			if d := client.Get(t, local, queue); string(d.Body) != want || i == 3 && d.Headers["price"] != price["price"] {
				t.Fatalf("message %d of %s is %q with the headers %v", i, queue, d.Body, d.Headers)
			}
		}
	}
	receiver, err := here.session10().NewReceiver(t.Context(), "/queues/log", &amqp10.ReceiverOptions{
		Filters: []amqp10.LinkFilter{amqp10.NewLinkFilter("rabbitmq:stream-offset-spec", 0, uint64(2))},
	})
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if got, err := receiver.Receive(ctx, nil); err != nil || !reflect.DeepEqual(got.Properties, messageOf10(2).Properties) {
		t.Errorf("the stream's message is %+v (%v)", got, err)
	}
}

func TestAFollowerServesManyQueuesOverFewConnections(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	followMany(t, there, here, b)
}

func TestRealRabbitMQMovesInOverFewConnections(t *testing.T) {
	there, _ := startSourceRabbitMQ(t)
	b := harness.Start(t, harness.Options{})
	followMany(t, there, rabbitSide{t, b.AMQP, b.HTTP}, b)
}

func followMany(t *testing.T, there, here rabbitSide, b *harness.Broker) {
	// The queues that are full here must not hold up the others.
	queues, full := map[string]amqp.Table{}, map[string]amqp.Table{}
	for i := range 20 {
		queues[fmt.Sprint("q", i)] = nil
	}
	for i := range 5 {
		queues[fmt.Sprint("full", i)] = nil
		full[fmt.Sprint("full", i)] = amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}
	}
	ch, local := there.furnish(queues), here.furnish(full)
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	for name := range full {
		must(t, publishNumbered(ch, name, 0, 2))
	}
	there.put("vhost-limits/shop/max-connections", `{"value": 16}`)
	follower := startImport(t, b, "rabbitmq http://mover:"+sourcePassword+"@"+there.http+" -vhosts shop -follow")
	await(t, "the definitions", func() error { return follower.says("definitions imported") })
	for round := range 2 {
		for i := range 20 {
			must(t, publishNumbered(ch, fmt.Sprint("q", i), round, round+1))
		}
		for i := range 20 {
			client.AwaitReady(t, local, fmt.Sprint("q", i), round+1)
		}
	}
	_, err := ch.QueueDeclare("late", true, true, false, false, nil) // no follower takes up an auto-delete queue
	must(t, err)
	await(t, "the source's list of queues", func() error { return there.get("queues/shop/late", new(any)) })
	follower.cancel()
	follower.ends(t, 1, "left: queue 'late' in vhost 'shop'", "has left 1 object")
	for name := range full {
		client.AwaitReady(t, local, name, 1)
		client.AwaitReady(t, ch, name, 1)
	}
}

func TestAnImportAccountsForMessagesThatItDoesNotGet(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there, here := rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{"purged": {"x-queue-type": "quorum"}, "short": nil})
	local := here.furnish(map[string]amqp.Table{"purged": {"x-max-length": int32(1), "x-overflow": "reject-publish"}, "short": nil})
	must(t, publishNumbered(ch, "short", 0, 3))
	here.put("permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	_, err := ch.QueueDeclare("brief", true, true, false, false, nil)
	must(t, errors.Join(err, ch.Publish("", "brief", false, false, amqp.Publishing{}), publishNumbered(ch, "purged", 0, 3), publishNumbered(local, "purged", 0, 1)))
	client.AwaitReady(t, ch, "brief", 1)

	run := startImport(t, b, fmt.Sprintf("rabbitmq http://mover:%s@%s -vhosts shop -patience %v", sourcePassword, there.http, 5*time.Minute))
	await(t, "the wait for room", func() error { return run.says("at its length limit") })
	purged := 0
	await(t, "the purge of all three messages", func() error { // a count shows them before they are on disk
		n, err := local.QueuePurge("short", false)
		if purged += n; err == nil && purged < 3 {
			err = fmt.Errorf("%d are purged", purged)
		}
		return err
	})
	_, err = ch.QueuePurge("purged", false)
	must(t, errors.Join(err, client.Get(t, local, "purged").Ack(false)))
	run.ends(t, 1, "left: queue 'purged' in vhost 'shop': 3 of its 3 messages are neither here nor at the source",
		"left: queue 'brief' in vhost 'shop': its 1 messages stay at the source",
		"left: some messages of queue 'short' in vhost 'shop': 3 were taken and 0 are here", "has left 3 objects")
}
