package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// ownSettings are topics with a setting that Kafka would refuse, and with one that their copy
// needs.
var ownSettings = []struct{ topic, own, ownValue, kafkas, kafkasValue string }{
	{"orders", "ack.policy", "until-read", "retention.ms", "123456789"}, // it is a queue
	{"checkout", "route.exchange", "amq.topic", "retention.ms", "-1"},
	{"customers", "record.key", "json:id", "cleanup.policy", "compact"},
}

const mirroredPartitions = 3

// mirrorDefaultsScenario lets MirrorMaker 2 copy all topics to an Apache Kafka. It has its
// defaults, but for the replication factors, since both sides have one node.
func mirrorDefaultsScenario(ctx context.Context, address string, s *steps) (err error) {
	if s.skipsPeer("Kafka has no settings of Polylog") {
		return nil
	}
	kafka, err := harness.LaunchKafka()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kafka.Close()) }()
	source, err := readNumbers(address, "unused")
	if err != nil {
		return err
	}
	defer source.Close()
	if err := fillOwnTopics(ctx, s.broker, source); err != nil {
		return err
	}
	settings := []string{"clusters=polylog,kafka", "polylog.bootstrap.servers=" + address, "kafka.bootstrap.servers=" + kafka.Address, "polylog->kafka.enabled=true"}
	for _, of := range []string{"", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."} {
		settings = append(settings, of+"replication.factor=1")
	}
	if s.program, err = harness.LaunchKafkaProgram("org.apache.kafka.connect.mirror.MirrorMaker", settings...); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.program.Close()) }()
	for _, t := range ownSettings {
		copied, err := readNumbers(kafka.Address, "polylog."+t.topic)
		if err != nil {
			return err
		}
		defer copied.Close()
		s.await(t.topic+": every record arrives once", copied.reach(ctx, mirrored))
		s.await(t.topic+": the copy has its partitions and "+t.kafkas, func() error {
			return hasShape(ctx, kadm.NewClient(copied.Client), "polylog."+t.topic, t.kafkas, t.kafkasValue)
		})
	}
	s.await("the operator is warned that the queue does not wait for MirrorMaker", warnsOf(ctx, s.broker, "orders", true))
	err = setConfig(ctx, kadm.NewClient(source.Client), "orders", "ack.policy", "retain")
	s.await("ack.policy=retain ends the warning", warnsOf(ctx, s.broker, "orders", false))
	return err
}

// fillOwnTopics creates the topics of ownSettings. One key keeps the records of each in their
// order.
func fillOwnTopics(ctx context.Context, b *harness.Broker, c *numbers) error {
	ch, end, err := openChannel(b)
	if err != nil {
		return err
	}
	defer end()
	admin := kadm.NewClient(c.Client)
	for i, t := range ownSettings {
		if i == 0 {
			_, err = ch.QueueDeclare(t.topic, true, false, false, false, amqp.Table{"x-partitions": mirroredPartitions})
		} else {
			_, err = admin.CreateTopic(ctx, mirroredPartitions, 1, nil, t.topic)
		}
		err = errors.Join(err, setConfig(ctx, admin, t.topic, t.own, t.ownValue), setConfig(ctx, admin, t.topic, t.kafkas, t.kafkasValue))
		if err := errors.Join(err, c.produce(ctx, t.topic, []byte("key"), mirrored)); err != nil {
			return fmt.Errorf("preparing %s: %w", t.topic, err)
		}
	}
	return nil
}

func setConfig(ctx context.Context, admin *kadm.Client, topic, name, value string) error {
	answers, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: name, Value: &value}}, topic)
	if err != nil {
		return err
	}
	return answers[0].Err
}

func hasShape(ctx context.Context, admin *kadm.Client, topic, setting, value string) error {
	listed, err := admin.ListTopics(ctx, topic)
	if n := len(listed[topic].Partitions); err != nil || n != mirroredPartitions {
		return errors.Join(err, fmt.Errorf("%s has %d partitions", topic, n))
	}
	return hasSetting(ctx, admin, topic, setting, value)
}

func hasSetting(ctx context.Context, admin *kadm.Client, topic, setting, value string) error {
	described, err := admin.DescribeTopicConfigs(ctx, topic)
	if err == nil && !slices.ContainsFunc(described[0].Configs, func(c kadm.Config) bool { return c.Key == setting && c.MaybeValue() == value }) {
		err = fmt.Errorf("%s lacks %s=%s", topic, setting, value)
	}
	return err
}
