package groups

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

var allClients = flag.Bool("all-clients", false, "also run the clients that scripts/clients.sh installs")

const (
	commitInterval = 100 * time.Millisecond
	fetchWait      = 500 * time.Millisecond
)

// member is one run of a client. The client keeps its default for an offset that is out of range,
// which for most clients is to skip to the end.
type member struct {
	address, group string
	read           func(value string)
}

// client reads the queue until ctx ends. Its error counts only if it returns earlier.
type client func(ctx context.Context, m member) error

// clients returns the clients by name. Each one's group has the same name.
func clients() map[string]client {
	all := map[string]client{"sarama": readSarama, "kafka-go": readKafkaGo, "franz-go": readFranzGo}
	if *allClients {
		maps.Copy(all, map[string]client{
			"librdkafka": readPython("librdkafka"), "kafka-python": readPython("kafka-python"),
			"kafkajs": readKafkaJS, "java": readJava,
		})
	}
	return all
}

func readSarama(ctx context.Context, m member) error {
	config := sarama.NewConfig()
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	group, err := sarama.NewConsumerGroup([]string{m.address}, m.group, config)
	if err != nil {
		return err
	}
	defer group.Close()
	for err == nil && ctx.Err() == nil {
		err = group.Consume(ctx, []string{queueName}, saramaHandler(m))
	}
	return err
}

type saramaHandler member

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	for message := range c.Messages() {
		h.read(string(message.Value))
		s.MarkMessage(message, "")
	}
	return nil
}

func readKafkaGo(ctx context.Context, m member) error {
	reader := kafkago.NewReader(kafkago.ReaderConfig{
		Brokers: []string{m.address}, Topic: queueName, GroupID: m.group,
		CommitInterval: commitInterval, MaxWait: fetchWait,
	})
	defer reader.Close()
	for {
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return err
		}
		m.read(string(message.Value))
	}
}

func readFranzGo(ctx context.Context, m member) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(m.address), kgo.ConsumerGroup(m.group),
		kgo.ConsumeTopics(queueName), kgo.AutoCommitInterval(commitInterval))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { m.read(string(r.Value)) })
	}
}

func readPython(library string) client {
	return func(ctx context.Context, m member) error {
		return m.run(ctx, "../../bin/clients/python/bin/python", "reader.py", library, m.address, queueName, m.group)
	}
}

func readKafkaJS(ctx context.Context, m member) error {
	return m.run(ctx, "node", "reader.js", m.address, queueName, m.group)
}

func readJava(ctx context.Context, m member) error {
	return m.run(ctx, "java", kafkaTool("consumer.ConsoleConsumer", m.address, "--topic", queueName,
		"--group", m.group, "--command-property", "auto.commit.interval.ms=100")...)
}

// kafkaTool returns the arguments with which java runs one of Apache Kafka's tools.
func kafkaTool(class, address string, args ...string) []string {
	return append([]string{
		"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m",
		"-Dlog4j2.configurationFile=../clients/java/log4j2.properties", "-cp", "../../bin/peers/kafka/*",
		"org.apache.kafka.tools." + class, "--bootstrap-server", address,
	}, args...)
}

// run runs a program that prints one value a line and leaves its group at SIGTERM.
func (m member) run(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "NODE_PATH=../../bin/clients/node/node_modules")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = patience
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		m.read(lines.Text())
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, &stderr)
	}
	return nil
}
