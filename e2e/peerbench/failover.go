package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const (
	// failoverLimit bounds each wait: for a confirm, and for a node that starts again.
	failoverLimit = 3 * time.Minute
	// steadyFor is for how long confirms must come before a failure, and after the wait for it.
	steadyFor = 2 * time.Second
	// failoverPartitions gives each node a partition to lead.
	failoverPartitions = 12
)

// failing is a node that can be made to fail.
type failing interface {
	Kill() error
	Pause() error
	Begin() error
}

// trio is a broker of three nodes.
type trio struct {
	nodes       []failing
	amqp, kafka []string
	ready       func() error
	close       func() error
}

func polylogTrio(serve []string) (*trio, error) {
	c, err := harness.LaunchCluster(harness.ClusterOptions{Args: serve})
	if err != nil {
		return nil, err
	}
	t := &trio{ready: c.AwaitReady, close: c.Close}
	for _, b := range c.Nodes {
		t.nodes, t.amqp, t.kafka = append(t.nodes, b), append(t.amqp, b.AMQP), append(t.kafka, b.Kafka)
	}
	return t, nil
}

func peerTrio(launch func(int, ...string) (*harness.PeerCluster, error)) (*trio, error) {
	c, err := launch(3)
	if err != nil {
		return nil, err
	}
	t := &trio{amqp: c.Addresses(), kafka: c.Addresses(), ready: c.AwaitListening}
	for _, p := range c.Nodes {
		t.nodes = append(t.nodes, p)
	}
	// A Kafka that is still starting waits for a quorum before it ends, and the others have left.
	t.close = func() (err error) {
		for _, p := range c.Nodes {
			err = errors.Join(err, p.Kill())
		}
		return errors.Join(err, c.Close())
	}
	return t, nil
}

// writer makes a queue or topic that depends on the node which will fail, and stays connected
// until ctx ends. Each call of write waits for a confirm.
type writer func(ctx context.Context, t *trio, victim int, name string) (write func() error, err error)

// compareFailover prints the longest wait for a confirm after a node is killed or frozen. Each node
// has its turn, so whichever leads is among them. One broker runs at a time.
func compareFailover(ctx context.Context, serve, more []string) error {
	fs := flag.NewFlagSet("failover", flag.ContinueOnError)
	rounds := fs.Int("rounds", 2, "how often each node fails in each way")
	if err := fs.Parse(more); err != nil {
		return err
	}
	if *rounds < 1 {
		return errors.New("-rounds must be above 0")
	}
	ours := func() (*trio, error) { return polylogTrio(serve) }
	table := "| broker | after a kill | after a freeze |\n| --- | --- | --- |\n"
	for _, row := range []struct {
		name   string
		launch func() (*trio, error)
		writer writer
	}{
		{"Polylog, AMQP", ours, amqpWriter},
		{"RabbitMQ, quorum queue", func() (*trio, error) { return peerTrio(harness.LaunchRabbitMQCluster) }, amqpWriter},
		{"Polylog, Kafka", ours, kafkaWriter},
		{"Kafka", func() (*trio, error) { return peerTrio(harness.LaunchKafkaCluster) }, kafkaWriter},
	} {
		t, err := row.launch()
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		kill, freeze, err := t.longestWaits(ctx, row.name, row.writer, *rounds)
		if err = errors.Join(err, t.close()); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		table += fmt.Sprintf("| %s | %.2f s | %.2f s |\n", row.name, kill.Seconds(), freeze.Seconds())
	}
	fmt.Println(table)
	return nil
}

func (t *trio) longestWaits(ctx context.Context, name string, w writer, rounds int) (kill, freeze time.Duration, err error) {
	for _, f := range []struct {
		what    string
		fail    func(failing) error
		longest *time.Duration
	}{{"kill", failing.Kill, &kill}, {"freeze", failing.Pause, &freeze}} {
		for turn := range rounds * len(t.nodes) {
			i := turn % len(t.nodes)
			wait, err := t.waitAfter(ctx, w, i, fmt.Sprint(f.what, turn), f.fail)
			if err = errors.Join(err, t.nodes[i].Kill(), t.nodes[i].Begin()); err == nil {
				err = t.ready()
			}
			if err != nil {
				return 0, 0, fmt.Errorf("%s of node %d: %w", f.what, i+1, err)
			}
			fmt.Fprintf(os.Stderr, "%s, %s of node %d: %.2f s\n", name, f.what, i+1, wait.Seconds())
			*f.longest = max(*f.longest, wait)
		}
	}
	return kill, freeze, nil
}

// waitAfter returns the longest time between two confirms after a node has failed.
func (t *trio) waitAfter(ctx context.Context, w writer, victim int, name string, fail func(failing) error) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, failoverLimit)
	defer cancel()
	write, err := w(ctx, t, victim, name)
	if err != nil {
		return 0, err
	}
	if _, err := longestWait(write); err != nil {
		return 0, err
	}
	if err := fail(t.nodes[victim]); err != nil {
		return 0, err
	}
	return longestWait(write)
}

// longestWait writes until steadyFor has passed since the end of the longest wait.
func longestWait(write func() error) (longest time.Duration, err error) {
	for end := time.Now().Add(steadyFor); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		if err := write(); err != nil {
			return 0, err
		}
		if wait := time.Since(began); wait > longest {
			longest, end = wait, time.Now().Add(steadyFor)
		}
	}
	return longest, nil
}

// amqpWriter declares the queue on the victim, which RabbitMQ then makes its leader, and publishes
// on another node.
func amqpWriter(ctx context.Context, t *trio, victim int, name string) (write func() error, err error) {
	var conn *amqp.Connection
	var ch *amqp.Channel
	open := func(node int) (err error) {
		if conn, err = amqp.Dial(urls(t.amqp[node : node+1])); err != nil {
			return err
		}
		if ch, err = conn.Channel(); err == nil {
			_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
		}
		if err == nil {
			err = ch.Confirm(false)
		}
		if err != nil || node == victim {
			conn.Close() // the declaration has told what matters
		}
		return err
	}
	for _, node := range []int{victim, (victim + 1) % len(t.nodes)} {
		if err := harness.Await(failoverLimit, "the queue", func() error { return open(node) }); err != nil {
			return nil, err
		}
	}
	write = func() error {
		for {
			d, err := ch.PublishWithDeferredConfirm("", name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
			if err != nil {
				return err
			}
			if ok, err := d.WaitContext(ctx); ok || err != nil {
				return err
			}
		}
	}
	context.AfterFunc(ctx, func() { conn.CloseDeadline(time.Now().Add(time.Second)) })
	return write, nil
}

// kafkaWriter writes a record to each partition. Its timeouts are short, so that the wait is the
// broker's and not the client's.
func kafkaWriter(ctx context.Context, t *trio, victim int, name string) (write func() error, err error) {
	c, err := kgo.NewClient(
		kgo.SeedBrokers(slices.Delete(slices.Clone(t.kafka), victim, victim+1)...), kgo.AlwaysRetryEOF(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.ProduceRequestTimeout(250*time.Millisecond), kgo.RequestTimeoutOverhead(250*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.Close)
	err = harness.Await(failoverLimit, "a topic with three replicas", func() error {
		_, err := kadm.NewClient(c).CreateTopic(ctx, failoverPartitions, 3, nil, name)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	write = func() error {
		var records []*kgo.Record
		for partition := range int32(failoverPartitions) {
			records = append(records, &kgo.Record{Topic: name, Partition: partition})
		}
		return c.ProduceSync(ctx, records...).FirstErr()
	}
	return write, nil
}
