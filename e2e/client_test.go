package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// patience is how long a test waits for what should happen at once. It is long because the machine
// may be busy with many tests; nothing waits for it to pass.
const patience = 30 * time.Second

// claimsTopic is the index topic: who holds which messages of the queues.
const claimsTopic = "__claims"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await waits for a condition.
func await(t testing.TB, what string, condition func() error) {
	t.Helper()
	must(t, harness.Await(patience, what, condition))
}

// connectAMQP connects as guest.
func connectAMQP(address string) (*amqp.Connection, error) {
	return amqp.DialConfig("amqp://guest:guest@"+address+"/", amqp.Config{
		Heartbeat: patience, Dial: amqp.DefaultDial(patience),
	})
}

// dialAMQP connects for as long as the test lasts.
func dialAMQP(t testing.TB, b *harness.Broker) *amqp.Connection {
	t.Helper()
	conn, err := connectAMQP(b.AMQP)
	must(t, err)
	t.Cleanup(func() { conn.Close() }) // the test may have ended it
	return conn
}

// dropper is an AMQP connection whose socket the test can break.
type dropper struct {
	*amqp.Connection
	drop func() // closes the socket without a word of AMQP
}

// dialToDrop connects with a socket that can be broken.
func dialToDrop(t testing.TB, b *harness.Broker) dropper {
	t.Helper()
	var sock net.Conn
	conn, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP+"/", amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		c, err := amqp.DefaultDial(patience)(network, addr)
		sock = c
		return c, err
	}})
	must(t, err)
	t.Cleanup(func() { conn.Close() }) // the test may have ended it
	return dropper{conn, func() { sock.Close() }}
}

func openChannel(t testing.TB, c *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := c.Channel()
	must(t, err)
	return ch
}

// declare declares a durable queue.
func declare(t testing.TB, ch *amqp.Channel, name string, args amqp.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(name, true, false, false, false, args)
	must(t, err)
}

// publishConfirmed publishes texts to a queue and waits until all are confirmed.
func publishConfirmed(t testing.TB, c *amqp.Connection, queue string, texts ...string) {
	t.Helper()
	ch := openChannel(t, c)
	defer ch.Close() // all is confirmed
	must(t, ch.Confirm(false))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var waits []*amqp.DeferredConfirmation
	for _, text := range texts {
		d, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", queue, true, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(text)})
		must(t, err)
		waits = append(waits, d)
	}
	for i, d := range waits {
		if ok, err := d.WaitContext(ctx); err != nil || !ok {
			t.Fatalf("message %d of %d to queue %s was not confirmed: %v", i, len(waits), queue, err)
		}
	}
}

// numbered returns n texts: "prefix 0", "prefix 1" and so on.
func numbered(prefix string, n int) []string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = fmt.Sprint(prefix, " ", i)
	}
	return texts
}

// next returns the next delivery, which must come in time.
func next(t testing.TB, ds <-chan amqp.Delivery) amqp.Delivery {
	t.Helper()
	select {
	case d, ok := <-ds:
		if !ok {
			t.Fatal("the consumer ended, and a delivery was expected")
		}
		return d
	case <-time.After(patience):
		t.Fatalf("no delivery within %v", patience)
	}
	panic("not reached")
}

// get gets a message that must be there.
func get(t testing.TB, ch *amqp.Channel, queue string) amqp.Delivery {
	t.Helper()
	d, ok, err := ch.Get(queue, false)
	must(t, err)
	if !ok {
		t.Fatalf("queue %s has nothing to get", queue)
	}
	return d
}

// expectEmpty sees that there is nothing to get.
func expectEmpty(t testing.TB, ch *amqp.Channel, queue string) {
	t.Helper()
	if d, ok, err := ch.Get(queue, false); err != nil || ok {
		t.Fatalf("queue %s has %q to get (%v), and should be empty", queue, d.Body, err)
	}
}

// ready returns how many messages of a queue wait.
func ready(t testing.TB, ch *amqp.Channel, queue string) int {
	t.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	must(t, err)
	return q.Messages
}

// kafkaClient connects for as long as the test lasts.
func kafkaClient(t testing.TB, b *harness.Broker, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := newKafkaClient(b, opts...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// newKafkaClient makes a client. Of a node of a cluster it speaks with this node only, whatever it
// is told of others: every node has everything.
func newKafkaClient(b *harness.Broker, opts ...kgo.Opt) (*kgo.Client, error) {
	if b.Cluster != "" && len(b.All()) == 1 {
		opts = append([]kgo.Opt{kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{Timeout: patience}).DialContext(ctx, network, b.Kafka)
		})}, opts...)
	}
	again := func(int) time.Duration { return 20 * time.Millisecond }
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(b.Kafka), kgo.RetryBackoffFn(again), kgo.MetadataMinAge(50 * time.Millisecond), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.AlwaysRetryEOF(), // brokers are killed
		kgo.RequestRetries(math.MaxInt32), kgo.RetryTimeout(patience), // the time decides, because 20 tries are over at once
	}, opts...)...)
}

// createTopic creates a topic as Kafka's clients do.
func createTopic(t testing.TB, b *harness.Broker, name string, partitions int32) {
	t.Helper()
	res, err := kadm.NewClient(kafkaClient(t, b)).CreateTopic(t.Context(), partitions, 1, nil, name)
	must(t, errors.Join(err, res.Err))
}

// produce produces records and waits until all are stored.
func produce(t testing.TB, c *kgo.Client, rs ...*kgo.Record) {
	t.Helper()
	must(t, c.ProduceSync(t.Context(), rs...).FirstErr())
}

// fetchByName is the last version of the fetch request that names its topics instead of giving
// their ids.
const fetchByName = 12

// fetchAll reads what a topic holds from its first offset to the end that it has when fetchAll is
// called. It sends fetch requests of its own, because a consumer of the client library does not
// tell how far it has read: the last offsets of a partition may have no record any more, and then
// no record says that the partition is read to its end.
func fetchAll(t testing.TB, b *harness.Broker, topic string) []*kgo.Record {
	t.Helper()
	at, end := bounds(t, b, topic)
	c := fetchClient(t, b)
	defer c.Close()
	var rs []*kgo.Record
	for {
		maps.DeleteFunc(at, func(p int32, o int64) bool { return o >= end[p] })
		if len(at) == 0 {
			return rs
		}
		await(t, fmt.Sprintf("topic %s to be read on from the offsets %v to %v", topic, at, end), func() error {
			more, err := fetchOn(t.Context(), c, topic, at)
			rs = append(rs, more...)
			return err
		})
	}
}

// fetchClient makes a client for fetchOn, which names topics instead of giving their ids.
func fetchClient(t testing.TB, b *harness.Broker) *kgo.Client {
	t.Helper()
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), fetchByName)
	return kafkaClient(t, b, kgo.MaxVersions(versions))
}

// fetchOn fetches once from the offset that at has for each partition, and moves the offsets on
// behind what came. It returns an error if none of them moved.
func fetchOn(ctx context.Context, c *kgo.Client, topic string, at map[int32]int64) (rs []*kgo.Record, err error) {
	const most = 16 << 20
	req, of := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, of.Topic = 500, 1, most, topic
	for p, o := range at {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = p, o, most
		of.Partitions = append(of.Partitions, part)
	}
	req.Topics = append(req.Topics, of)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	res, err := req.RequestWith(ctx, c)
	if err == nil {
		err = kerr.ErrorForCode(res.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	moved := false
	for i := range res.Topics {
		for j := range res.Topics[i].Partitions {
			part := &res.Topics[i].Partitions[j]
			from := at[part.Partition]
			got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Topic: topic, Partition: part.Partition, Offset: from}, part, kgo.DefaultDecompressor(), nil)
			if errors.Is(got.Err, kerr.OffsetOutOfRange) { // the first records were deleted meanwhile
				got.Err, next = nil, max(from, part.LogStartOffset)
			}
			rs, err = append(rs, got.Records...), errors.Join(err, got.Err)
			at[part.Partition], moved = next, moved || next > from
		}
	}
	if moved {
		return rs, nil // the next fetch meets an error of another partition again
	}
	return rs, errors.Join(errors.New("a fetch brought nothing"), err)
}

// bounds returns the first and the next offset of each partition of a topic.
func bounds(t testing.TB, b *harness.Broker, topic string) (first, next map[int32]int64) {
	t.Helper()
	first, next, err := tryBounds(t.Context(), kafkaClient(t, b), topic)
	must(t, err)
	return first, next
}

func tryBounds(ctx context.Context, c *kgo.Client, topic string) (first, next map[int32]int64, err error) {
	adm := kadm.NewClient(c)
	starts, err := adm.ListStartOffsets(ctx, topic)
	if err = errors.Join(err, starts.Error()); err != nil {
		return nil, nil, err
	}
	ends, err := adm.ListEndOffsets(ctx, topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return nil, nil, err
	}
	first, next = map[int32]int64{}, map[int32]int64{}
	starts.Each(func(o kadm.ListedOffset) { first[o.Partition] = o.Offset })
	ends.Each(func(o kadm.ListedOffset) { next[o.Partition] = o.Offset })
	return first, next, nil
}

// claimRecord is a record of the index topic, as an operator reads it.
type claimRecord struct {
	Kind      string
	Namespace string
	Queue     string
	Partition int
	Ranges    [][]int64
	Holder    string
	Node      string
	Epoch     uint64
	Time      int64
}

// offsets returns the offsets that the record covers.
func (c *claimRecord) offsets() (os []int64) {
	for _, r := range c.Ranges {
		for o := r[0]; o < r[0]+r[1]; o++ {
			os = append(os, o)
		}
	}
	return os
}

// claims reads the index topic with a Kafka client.
func claims(t testing.TB, b *harness.Broker) []claimRecord {
	t.Helper()
	var cs []claimRecord
	for _, r := range fetchAll(t, b, claimsTopic) {
		cs = append(cs, parseClaim(t, r.Value))
	}
	return cs
}

func parseClaim(t testing.TB, value []byte) (c claimRecord) {
	t.Helper()
	if err := json.Unmarshal(value, &c); err != nil {
		t.Errorf("the index topic has %q: %v", value, err)
	}
	return c
}

// awaitNoClaims waits until the index topic is empty.
func awaitNoClaims(t testing.TB, b *harness.Broker) {
	t.Helper()
	c := kafkaClient(t, b)
	defer c.Close()
	await(t, "the index topic to be empty", func() error {
		first, next, err := tryBounds(t.Context(), c, claimsTopic)
		if err == nil && first[0] != next[0] {
			err = fmt.Errorf("it has records from offset %d on, the next is %d", first[0], next[0])
		}
		return err
	})
}

// checkLog runs `polylog check` on the data of a stopped broker, which must find nothing wrong.
func checkLog(t testing.TB, b *harness.Broker) {
	t.Helper()
	if out, status := runCommand(t, harness.Command{Args: []string{"check", b.Dir}}); status != 0 {
		t.Errorf("polylog check %s ends with %d:\n%s", b.Dir, status, out)
	}
}

// runCommand runs polylog, and returns what it printed and its exit status.
func runCommand(t testing.TB, c harness.Command) (out string, status int) {
	t.Helper()
	out, status, err := c.Run(t.Context())
	must(t, err)
	return out, status
}

// texts returns the bodies of messages.
func texts(ds []amqp.Delivery) string {
	all := make([]string, len(ds))
	for i, d := range ds {
		all[i] = string(d.Body)
	}
	return strings.Join(all, ", ")
}
