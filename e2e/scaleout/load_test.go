package scaleout

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const (
	laneCount = 36 // three, six and nine nodes get equal shares
	unreadMax = 2  // messages of a lane; the limit keeps readers current
)

// lane is a partition or a queue, with one writer and one reader.
type lane struct {
	write func(ctx context.Context, body []byte) error // returns after the confirm
	read  chan []byte
}

// load creates a plain or a direct topic, or such queues, and connects their clients.
type load func(t *testing.T, c *harness.Cluster, mode string) []lane

// createTopic creates the topic that is named after the mode.
func createTopic(t *testing.T, c *harness.Cluster, mode string) {
	settings := map[string]*string{"remote.storage.enable": new("true")}
	if mode == direct {
		settings["remote.write"] = new(direct)
	}
	_, err := kadm.NewClient(client.Kafka(t, c.Nodes[0])).CreateTopic(t.Context(), laneCount, 1, settings, mode)
	must(t, err)
}

func newProducer(t *testing.T, c *harness.Cluster, linger time.Duration) *kgo.Client {
	return client.ClusterKafka(t, c.Nodes[0], kgo.ProducerLinger(linger), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProduceRequestTimeout(client.Patience), kgo.AllowIdempotentProduceCancellation())
}

// kafkaLanes has a producer for each partition of a topic, and one consumer for all partitions. A
// producer sends a body as records of at most so many bytes, of which the last has a key.
func kafkaLanes(recordBytes int, linger time.Duration) load {
	return func(t *testing.T, c *harness.Cluster, topic string) (lanes []lane) {
		createTopic(t, c, topic)
		for p := range int32(laneCount) {
			producer := newProducer(t, c, linger)
			lanes = append(lanes, lane{func(ctx context.Context, body []byte) error {
				var records []*kgo.Record
				for value := range slices.Chunk(body, recordBytes) {
					records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: value})
				}
				records[len(records)-1].Key = []byte("end")
				confirms := kgo.AbortingFirstErrPromise(producer)
				for _, r := range records {
					producer.Produce(ctx, r, confirms.Promise())
				}
				return confirms.Err()
			}, make(chan []byte, unreadMax)})
		}
		consumer := client.ClusterKafka(t, c.Nodes[0], kgo.ConsumeTopics(topic))
		go func() {
			var bodies [laneCount][]byte
			for t.Context().Err() == nil {
				for r := range consumer.PollFetches(t.Context()).RecordsAll() {
					body := &bodies[r.Partition]
					if *body = append(*body, r.Value...); r.Key != nil {
						lanes[r.Partition].read <- *body
						*body = nil
					}
				}
			}
		}()
		return lanes
	}
}

// queueLanes has AMQP queues. The publisher and the consumer of a queue use the same node.
func queueLanes(t *testing.T, c *harness.Cluster, mode string) (lanes []lane) {
	args := amqp.Table{"x-remote-storage-enable": true}
	if mode == direct {
		args["x-remote-write"] = direct
	}
	for i := range laneCount {
		b, queue := c.Nodes[i%len(c.Nodes)], fmt.Sprint(mode, i)
		publisher := client.OpenChannel(t, client.DialAMQP(t, b))
		client.Declare(t, publisher, queue, args)
		must(t, publisher.Confirm(false))
		deliveries, err := client.OpenChannel(t, client.DialAMQP(t, b)).Consume(queue, "", false, false, false, false, nil)
		must(t, err)
		l := lane{func(ctx context.Context, body []byte) error {
			confirm, err := publisher.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
			if err != nil {
				return err
			}
			if ok, err := confirm.WaitContext(ctx); !ok {
				return errors.Join(errors.New("a message was not confirmed"), err)
			}
			return nil
		}, make(chan []byte, unreadMax)}
		go func() {
			for d := range deliveries {
				d.Ack(false) // on a broken channel, the next message is missed
				l.read <- d.Body
			}
		}()
		lanes = append(lanes, l)
	}
	return lanes
}

// drive writes messages of a size to all lanes for a time. It returns their number, and the seconds
// until the last one was read.
func drive(t *testing.T, lanes []lane, size int, d time.Duration) (messages, seconds float64) {
	ctx, cancel := context.WithTimeout(t.Context(), d+2*client.Patience)
	defer cancel()
	var total atomic.Int64
	var all sync.WaitGroup
	began, errs := time.Now(), make([]error, len(lanes))
	for i, l := range lanes {
		all.Go(func() {
			if err := l.run(ctx, size, began.Add(d), &total); err != nil {
				errs[i] = fmt.Errorf("lane %d: %w", i, err)
			}
		})
	}
	all.Wait()
	must(t, errors.Join(errs...))
	return float64(total.Load()), time.Since(began).Seconds()
}

// run writes at least one random message, and checks that each is read unchanged and in order.
func (l lane) run(ctx context.Context, size int, end time.Time, total *atomic.Int64) error {
	var unread [][]byte
	for writing := true; writing || len(unread) > 0; writing = time.Now().Before(end) {
		if writing && len(unread) < unreadMax {
			body := make([]byte, size)
			rand.Read(body)
			if err := l.write(ctx, body); err != nil {
				return err
			}
			unread = append(unread, body)
			continue
		}
		select {
		case body := <-l.read:
			if !bytes.Equal(body, unread[0]) {
				return errors.New("the reader did not get the next confirmed message, but another")
			}
			unread = unread[1:]
			total.Add(1)
		case <-ctx.Done():
			return fmt.Errorf("%d confirmed messages were not read", len(unread))
		}
	}
	return nil
}
