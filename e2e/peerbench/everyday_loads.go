package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A load sends until trial.sending ends, and receives until its context ends. Clients have their
// default settings, except that a new Kafka group begins at the earliest offset.

const (
	everydayPartitions = 12
	// everydayPublishers is how many connections share a paced load of AMQP or MQTT.
	everydayPublishers = 12
	// bridgePrefetch is that of RabbitMQ's shovel.
	bridgePrefetch = 1000

	everydayWorkers = 12
)

func createTopic(ctx context.Context, brokers []string, name string, partitions int32) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(brokers...))
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = kadm.NewClient(c).CreateTopic(ctx, partitions, int16(len(brokers)), nil, name)
	return err
}

// readGroup passes a topic's records to a function until ctx ends.
func readGroup(ctx context.Context, brokers []string, topic string, use func(value []byte)) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil { // the client recovers from errors, or the trial misses its messages
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { use(r.Value) })
	}
	return nil
}

// warmKafka sends and reads many small requests, so that Java compiles the code for them.
func warmKafka(ctx context.Context, brokers []string, length time.Duration) error {
	const topic = "warmup"
	if err := createTopic(ctx, brokers, topic, everydayPartitions); err != nil {
		return err
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	var all sync.WaitGroup
	for range everydayPartitions {
		all.Go(func() {
			for ctx.Err() == nil {
				c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: bodyOf(time.Now())}) // the loads report errors
			}
		})
	}
	defer all.Wait()
	return readGroup(ctx, brokers, topic, func([]byte) {})
}

func librdkafka(ctx context.Context, t *trial) error {
	return t.runKafkaClient(ctx, "bin/clients/python/bin/python", "e2e/peerbench/clients/everyday.py")
}

func javaClient(ctx context.Context, t *trial) error {
	return t.runKafkaClient(ctx, "e2e/clients/java/run.sh", "e2e/peerbench/clients/Everyday.java")
}

// runKafkaClient runs a program with a paced producer and a consumer. The program sends until its
// input ends. It prints a line "confirmed DUE DONE" and a line "delivered DUE DONE" for each
// message, and "sent COUNT 0" after the last one.
func (t *trial) runKafkaClient(ctx context.Context, runner, program string) error {
	root, err := harness.Root()
	if err == nil {
		err = createTopic(ctx, t.kafka, t.name, everydayPartitions)
	}
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(root, runner), filepath.Join(root, program), strings.Join(t.kafka, ","), t.name, strconv.Itoa(t.rate))
	var complaints bytes.Buffer
	cmd.Stderr, cmd.SysProcAttr = &complaints, harness.OwnGroup()
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		return err
	}
	context.AfterFunc(t.sending, func() { in.Close() })
	var said []string
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if !t.noteLine(lines.Text()) {
			said = append(said, lines.Text())
		}
	}
	err = cmd.Wait()
	return fmt.Errorf("%s: %v\n%s\n%s", program, err, strings.Join(said, "\n"), &complaints)
}

// noteLine reports whether a line of a program is one of those that runKafkaClient names.
func (t *trial) noteLine(line string) bool {
	words := strings.Fields(line)
	if len(words) != 3 {
		return false
	}
	a, err1 := strconv.ParseInt(words[1], 10, 64)
	b, err2 := strconv.ParseInt(words[2], 10, 64)
	switch {
	case err1 != nil || err2 != nil:
		return false
	case words[0] == "confirmed":
		t.note(&t.confirms, sample{a, b})
	case words[0] == "delivered":
		t.note(&t.deliveries, sample{a, b})
	case words[0] == "sent":
		t.sent.Store(a)
		t.stopped.Store(true)
	default:
		return false
	}
	return true
}

// channel opens a connection to one of the nodes, until ctx ends.
func (t *trial) channel(ctx context.Context, node int) (*amqp.Channel, error) {
	node %= len(t.amqp)
	conn, err := amqp.Dial(urls(t.amqp[node : node+1]))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.CloseDeadline(time.Now().Add(time.Second)) })
	return conn.Channel()
}

var errRefused = errors.New("a message was refused")

// declareQueue declares the trial's queue, and turns on the channel's confirms.
func (t *trial) declareQueue(ch *amqp.Channel, queueType string) error {
	if _, err := ch.QueueDeclare(t.name, true, false, false, false, amqp.Table{"x-queue-type": queueType}); err != nil {
		return err
	}
	return ch.Confirm(false)
}

func (t *trial) post(ch *amqp.Channel, due time.Time) (*amqp.DeferredConfirmation, error) {
	return ch.PublishWithDeferredConfirm("", t.name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: bodyOf(due)})
}

// publishToQueue declares the trial's queue, and starts publishers of persistent messages on the
// nodes in turn. A publisher that is not paced waits for each confirm.
func (t *trial) publishToQueue(ctx context.Context, queueType string, count int, paced bool) error {
	var publishers []func(time.Time) error
	for i := range count {
		ch, err := t.channel(ctx, i)
		if err == nil {
			err = t.declareQueue(ch, queueType)
		}
		if err != nil {
			return err
		}
		publishers = append(publishers, func(due time.Time) error {
			d, err := t.post(ch, due)
			if err != nil {
				return err
			}
			awaitConfirm := func() {
				if d.Wait() {
					t.confirmed(due)
				} else {
					t.fail(errRefused)
				}
			}
			if paced {
				go awaitConfirm()
			} else {
				awaitConfirm()
			}
			return nil
		})
	}
	go t.publish(paced, publishers)
	return nil
}

// consumeQueue passes the queue's messages to a function until ctx ends. A prefetch of 0 is AMQP's
// default, which sets no limit.
func (t *trial) consumeQueue(ctx context.Context, node, prefetch int, use func(amqp.Delivery)) error {
	ch, err := t.channel(ctx, node)
	if err == nil {
		err = ch.Qos(prefetch, 0, false)
	}
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(t.name, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries {
		use(d)
	}
	return nil
}

// confirms is publishers that wait for each confirm, and one consumer that acknowledges.
func confirms(queueType string, publishers int) func(context.Context, *trial) error {
	return func(ctx context.Context, t *trial) error {
		if err := t.publishToQueue(ctx, queueType, publishers, false); err != nil {
			return err
		}
		return t.consumeQueue(ctx, 1, 0, func(d amqp.Delivery) {
			t.delivered(d.Body)
			d.Ack(false) // an error ends the deliveries too
		})
	}
}

// workers is consumers on all nodes, which work on a quorum queue's backlog.
// A job is due when its worker has acknowledged the last one, so the time of a delivery is the
// worker's pause. Nothing is published meanwhile.
type workers struct {
	meanJob  time.Duration
	draw     func(*rand.Rand) float64 // returns a job's duration as a multiple of meanJob
	prefetch int
}

// steadyJob varies by up to a fifth, so that the workers do not keep in step.
func steadyJob(r *rand.Rand) float64 { return 0.8 + 0.4*r.Float64() }

// randomJob is exponentially distributed: one job in twenty takes over three times the mean.
func randomJob(r *rand.Rand) float64 { return r.ExpFloat64() }

func (w workers) run(ctx context.Context, t *trial) error {
	t.mu.Lock()
	t.jobs = make([][]sample, len(t.amqp))
	t.mu.Unlock()
	ch, err := t.channel(ctx, 0)
	if err == nil { // even workers that never pause leave some of these jobs
		err = t.fillQueue(ch, "quorum", everydayWorkers*int((t.length*11/10+2*time.Second)/w.meanJob))
	}
	if err != nil {
		return err
	}
	for node := range everydayWorkers {
		go func() { t.fail(errors.Join(errors.New("a worker has ended"), w.work(ctx, t, node))) }()
	}
	<-t.sending.Done()
	if _, err := ch.QueuePurge(t.name, false); err != nil {
		return err
	}
	t.stopped.Store(true)
	<-ctx.Done()
	return nil
}

// fillQueue declares the trial's queue, and returns when it has a number of persistent messages.
func (t *trial) fillQueue(ch *amqp.Channel, queueType string, count int) error {
	err := t.declareQueue(ch, queueType)
	answers := make([]*amqp.DeferredConfirmation, count)
	for i := 0; err == nil && i < count; i++ {
		answers[i], err = t.post(ch, time.Now())
	}
	for _, answer := range answers {
		if err == nil && !answer.Wait() {
			err = errRefused
		}
	}
	return err
}

func (w workers) work(ctx context.Context, t *trial, node int) error {
	random := rand.New(rand.NewPCG(uint64(node), 0)) // every broker gets the same jobs
	var acked time.Time
	return t.consumeQueue(ctx, node, w.prefetch, func(d amqp.Delivery) {
		if !acked.IsZero() {
			wait := sample{acked.UnixMicro(), time.Now().UnixMicro()}
			t.note(&t.deliveries, wait)
			t.note(&t.jobs[node%len(t.jobs)], wait)
		}
		time.Sleep(time.Duration(w.draw(random) * float64(w.meanJob)))
		acked = time.Now()
		d.Ack(false) // an error ends the deliveries too
	})
}

// amqpToKafka is AMQP publishers whose messages a Kafka group reads. The peers need a bridge.
func amqpToKafka(ctx context.Context, t *trial) error {
	if err := t.publishToQueue(ctx, "quorum", everydayPublishers, true); err != nil {
		return err
	}
	if t.isPeer {
		if err := createTopic(ctx, t.kafka, t.name, 1); err != nil {
			return err
		}
		go func() { t.fail(errors.Join(errors.New("the bridge has ended"), t.bridge(ctx))) }()
	}
	return readGroup(ctx, t.kafka, t.name, t.delivered)
}

// bridge moves messages from the queue to the topic. It adds no wait of its own, and acknowledges a
// message when Kafka has it.
func (t *trial) bridge(ctx context.Context) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(t.kafka...), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	return t.consumeQueue(ctx, 1, bridgePrefetch, func(d amqp.Delivery) {
		c.Produce(ctx, &kgo.Record{Topic: t.name, Value: d.Body}, func(_ *kgo.Record, err error) {
			if err == nil {
				err = d.Ack(false)
			}
			if err != nil {
				t.fail(err)
			}
		})
	})
}

// paho is devices that publish with QoS 1, each to its own topic, and one subscriber of them all.
func paho(ctx context.Context, t *trial) error {
	clients := make([]mqtt.Client, 1+everydayPublishers)
	for i := range clients {
		c := mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + t.mqtt[i%len(t.mqtt)]).SetClientID(fmt.Sprint(t.name, "-", i)))
		if err := awaitToken(ctx, c.Connect()); err != nil {
			return err
		}
		defer c.Disconnect(0)
		clients[i] = c
	}
	err := awaitToken(ctx, clients[0].Subscribe(t.name+"/+", 1, func(_ mqtt.Client, m mqtt.Message) { t.delivered(m.Payload()) }))
	if err != nil {
		return err
	}
	var publishers []func(time.Time) error
	for i, c := range clients[1:] {
		publishers = append(publishers, func(due time.Time) error {
			token := c.Publish(fmt.Sprint(t.name, "/", i), 1, false, bodyOf(due))
			go func() {
				if err := awaitToken(ctx, token); err != nil {
					t.fail(err)
				} else {
					t.confirmed(due)
				}
			}()
			return nil
		})
	}
	t.publish(true, publishers)
	<-ctx.Done()
	return nil
}

func awaitToken(ctx context.Context, token mqtt.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-ctx.Done():
		return ctx.Err()
	}
}
