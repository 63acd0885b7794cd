package oracle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// kafkaSide has the clients of one broker.
type kafkaSide struct {
	t       *testing.T
	address string
}

func (s *kafkaSide) client(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.address), kgo.MetadataMinAge(50*time.Millisecond))...)
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

// ask repeats a request until it succeeds. Each try has a new client, which knows no deleted topic.
func (s *kafkaSide) ask(what string, request func(context.Context, *kgo.Client, *kadm.Client) error) {
	s.t.Helper()
	must(s.t, harness.Await(patience, what, func() error {
		c := s.client()
		defer c.Close()
		return request(s.t.Context(), c, kadm.NewClient(c))
	}))
}

func (s *kafkaSide) create(topic string, partitions int32, settings map[string]*string) {
	s.ask("a new topic", func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		_, err := a.CreateTopic(ctx, partitions, -1, settings, topic)
		return err
	})
}

func (s *kafkaSide) delete(topic string) {
	s.ask("a deletion", func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		_, err := a.DeleteTopic(ctx, topic)
		return err
	})
}

func (s *kafkaSide) grow(topic string, partitions int32) {
	s.ask("a new partition", func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		answers, err := a.UpdatePartitions(ctx, int(partitions), topic)
		return errors.Join(err, answers.Error())
	})
}

func (s *kafkaSide) set(topic, name, value string) {
	s.ask("a setting", func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		answers, err := a.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
		if err != nil {
			return err
		}
		return answers[0].Err
	})
}

// trim removes all records, as retention does after a while.
func (s *kafkaSide) trim(topic string, partitions int32) {
	s.ask("a removal of records", func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		var all kadm.Offsets
		for i := range partitions {
			all.AddOffset(topic, i, -1, -1)
		}
		answers, err := a.DeleteRecords(ctx, all)
		return errors.Join(err, answers.Error())
	})
}

// produce returns the broker's refusal of each record, or "".
func (s *kafkaSide) produce(topic string, inTransactions bool, records []*kgo.Record) (refusals []string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProducerBatchMaxBytes(4 << 20), kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	if inTransactions {
		opts = append(opts, kgo.TransactionalID(topic))
	}
	c := s.client(opts...)
	defer c.Close()
	for i, r := range records {
		if inTransactions && i%3 == 0 {
			must(s.t, c.BeginTransaction())
			must(s.t, c.ProduceSync(ctx, &kgo.Record{Partition: r.Partition, Value: []byte("aborted")}).FirstErr())
			must(s.t, c.EndTransaction(ctx, kgo.TryAbort))
		}
		if inTransactions {
			must(s.t, c.BeginTransaction())
		}
		refusal, err := "", c.ProduceSync(ctx, r).FirstErr()
		if e, isAnswer := errors.AsType[*kerr.Error](err); isAnswer && !inTransactions {
			refusal, err = e.Message, nil
		}
		must(s.t, err)
		if refusals = append(refusals, refusal); inTransactions {
			must(s.t, c.EndTransaction(ctx, kgo.TryCommit))
		}
	}
	return refusals
}

// fetch returns a partition's committed records from an offset on, and the offset after them. It
// begins at the end if from is negative, and at the start if from is out of range. It sends plain
// requests, because a consumer does not tell when it has passed a hole at the end.
func (s *kafkaSide) fetch(topic string, partition int32, from int64) (records []*kgo.Record, next int64) {
	s.t.Helper()
	s.ask("the records of "+topic, func(ctx context.Context, c *kgo.Client, a *kadm.Client) error {
		topics, err := a.ListTopics(ctx, topic)
		starts, startErr := a.ListStartOffsets(ctx, topic)
		ends, endErr := a.ListEndOffsets(ctx, topic)
		start, _ := starts.Lookup(topic, partition)
		end, found := ends.Lookup(topic, partition)
		if err = cmp.Or(err, startErr, endErr, start.Err, end.Err); err != nil || !found {
			return cmp.Or(err, errors.New("the partition is missing"))
		}
		if records, next = nil, from; from < 0 {
			next = end.Offset
		} else if from < start.Offset || from > end.Offset {
			next = start.Offset
		}
		for next < end.Offset {
			req, one := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
			one.Partition, one.FetchOffset, one.PartitionMaxBytes = partition, next, 4<<20
			req.IsolationLevel, req.MaxBytes = 1, 4<<20
			req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{one}}}
			res, err := req.RequestWith(ctx, c.Broker(int(topics[topic].Partitions[partition].Leader)))
			if err != nil || len(res.Topics) == 0 {
				return cmp.Or(err, errors.New("the answer is empty"))
			}
			got, after := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
				Offset: next, IsolationLevel: kgo.ReadCommitted(), Topic: topic, Partition: partition,
			}, &res.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
			if got.Err != nil || after <= next {
				return cmp.Or(got.Err, fmt.Errorf("nothing comes from offset %d on", next))
			}
			records, next = append(records, got.Records...), after
		}
		return nil
	})
	return records, next
}

// join returns a member that has its partitions, and never polls.
func (s *kafkaSide) join(group string, topics []string) *kgo.Client {
	s.t.Helper()
	joined := make(chan struct{})
	assigned := sync.OnceFunc(func() { close(joined) })
	c := s.client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topics...), kgo.DisableAutoCommit(), kgo.FetchMaxWait(time.Second),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assigned() }))
	select {
	case <-joined:
	case <-time.After(patience):
		s.t.Fatalf("no member can join group %s", group)
	}
	return c
}

func (s *kafkaSide) offsets(group string) (found kadm.Offsets) {
	s.t.Helper()
	s.ask("the offsets of "+group, func(ctx context.Context, _ *kgo.Client, a *kadm.Client) error {
		answers, err := a.FetchOffsets(ctx, group)
		if found = answers.Offsets(); errors.Is(err, kerr.GroupIDNotFound) {
			return nil
		}
		return errors.Join(err, answers.Error())
	})
	return found
}

// commit commits as the member, or as no member if that is nil.
func (s *kafkaSide) commit(group string, member *kgo.Client, offsets kadm.Offsets) {
	s.t.Helper()
	s.ask("a commit of "+group, func(ctx context.Context, c *kgo.Client, a *kadm.Client) error {
		topics, err := a.ListTopics(ctx, offsets.TopicsSet().Topics()...)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrOffsetCommitRequest()
		if req.Group = group; member != nil {
			req.MemberID, req.Generation = member.GroupMetadata()
		}
		for name, partitions := range offsets {
			in := kmsg.OffsetCommitRequestTopic{Topic: name, TopicID: topics[name].ID}
			for i, o := range partitions {
				in.Partitions = append(in.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: i, Offset: o.At, LeaderEpoch: -1})
			}
			req.Topics = append(req.Topics, in)
		}
		res, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, in := range res.Topics {
			for _, p := range in.Partitions {
				err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
			}
		}
		return err
	})
}
