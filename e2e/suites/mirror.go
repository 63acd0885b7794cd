package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const mirrored = 1000 // records in each direction

// side is one of the two clusters that MirrorMaker connects.
type side struct {
	name, address string
	copy          *numbers // reads the copy of the other side's topic
}

// mirrorScenario runs MirrorMaker 2 with exactly-once, between the broker and an Apache Kafka.
func mirrorScenario(ctx context.Context, address string, s *steps) (err error) {
	kafka, err := harness.LaunchKafka("transaction.state.log.num.partitions=2")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kafka.Close()) }()
	rest, err := harness.FreeAddress()
	if err != nil {
		return err
	}
	settings := []string{
		"clusters=tested,kafka", "topics=orders", "groups=billing.*", "sync.group.offsets.enabled=true", "offset.lag.max=0",
		"dedicated.mode.enable.internal.rest=true", "listeners=http://" + rest, "plugin.discovery=service_load", "emit.heartbeats.enabled=false",
		"replication.factor=1", "checkpoints.topic.replication.factor=1", "heartbeats.topic.replication.factor=1", "offset-syncs.topic.replication.factor=1",
		"refresh.groups.interval.seconds=2", "emit.checkpoints.interval.seconds=1", "sync.group.offsets.interval.seconds=1",
	}
	sides := []*side{{name: "tested", address: address}, {name: "kafka", address: kafka.Address}}
	for i, from := range sides {
		to := sides[1-i]
		settings = slices.Concat(settings, workerSettings(from.name+"."), []string{
			from.name + ".bootstrap.servers=" + from.address, from.name + ".consumer.isolation.level=read_committed",
			from.name + "->" + to.name + ".enabled=true",
		})
		if from.copy, err = readNumbers(from.address, to.name+".orders"); err != nil {
			return err
		}
		defer from.copy.Close()
		if err := from.fill(ctx); err != nil {
			return fmt.Errorf("preparing %s: %w", from.name, err)
		}
	}
	if s.program, err = harness.LaunchKafkaProgram("org.apache.kafka.connect.mirror.MirrorMaker", settings...); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.program.Close()) }()
	for i, from := range sides {
		to := sides[1-i]
		way := from.name + " to " + to.name + ": "
		s.await(way+"every record arrives once", to.copy.reach(ctx, mirrored))
		s.await(way+"in transactions", wroteInTransactions(ctx, to.copy.Client, "MirrorSourceConnector"))
		s.await(way+"the topic's settings and the group's offset follow", func() error { return to.hasStateOf(ctx, from) })
	}
	return nil
}

// fill creates the side's topic with a setting, records, and a group that has read them.
func (s *side) fill(ctx context.Context) error {
	admin := kadm.NewClient(s.copy.Client)
	if _, err := admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("123456789")}, "orders"); err != nil {
		return err
	}
	if err := s.copy.produce(ctx, "orders", nil, mirrored); err != nil {
		return err
	}
	var read kadm.Offsets
	read.AddOffset("orders", 0, mirrored, -1)
	return admin.CommitAllOffsets(ctx, "billing-"+s.name, read)
}

func (s *side) hasStateOf(ctx context.Context, from *side) error {
	admin, topic := kadm.NewClient(s.copy.Client), from.name+".orders"
	if err := hasSetting(ctx, admin, topic, "retention.ms", "123456789"); err != nil {
		return err
	}
	// The markers of MirrorMaker's transactions take offsets too.
	offsets, err := admin.FetchOffsets(ctx, "billing-"+from.name)
	if at, _ := offsets.Lookup(topic, 0); err == nil && at.At < mirrored {
		err = fmt.Errorf("the group's offset in the copy is %d", at.At)
	}
	return err
}
