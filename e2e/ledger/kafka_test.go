package ledger

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func (g *stage) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	if g.storage == direct { // the padding would shrink to nothing
		opts = append(opts, kgo.ProducerBatchCompression(kgo.NoCompression()))
	}
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(g.broker.Kafka), kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.UnknownTopicRetries(-1),
		kgo.AlwaysRetryEOF(), kgo.RequestRetries(math.MaxInt32), kgo.RetryTimeout(patience), // brokers are killed
	)...)
}

// withClient runs f with a new client, which knows the present partitions.
func (g *stage) withClient(f func(*kgo.Client) error, opts ...kgo.Opt) error {
	c, err := g.newClient(opts...)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// write produces keyed records, and creates the topic if necessary.
func (s *subject) write(c *kgo.Client, priority uint8, ms []int) error {
	s.exists = true
	var records []*kgo.Record
	for _, m := range ms {
		r := &kgo.Record{Topic: s.name, Key: fmt.Append(nil, "key", m), Value: s.body(m)}
		if priority > 0 {
			r.Headers = []kgo.RecordHeader{{Key: "x-priority", Value: fmt.Append(nil, priority)}}
		}
		records = append(records, r)
	}
	err := c.ProduceSync(s.ctx, records...).FirstErr()
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		return faultf("the records were refused with %s", refusal.Message)
	}
	return err
}

func (s *subject) produce(st step) error {
	ms := s.number(st.n)
	s.say("produce %v with priority %d", ms, st.priority)
	s.confirm(ms)
	return s.withClient(func(c *kgo.Client) error { return s.write(c, st.priority, ms) }, kgo.AllowAutoTopicCreation())
}

// transact writes to the open transaction, or to a new one.
func (s *subject) transact(st step) (err error) {
	if s.kind != nil && s.kind.limit > 0 {
		return nil
	}
	if s.producer == nil {
		// This client outlives the step. If it could create topics, a refresh of its metadata
		// would bring back a queue that a later step deletes.
		if err := s.withClient(s.createImplicitly); err != nil {
			return err
		}
		s.producer, err = s.newClient(kgo.TransactionalID(s.name), kgo.TransactionTimeout(10*time.Minute))
		if err != nil {
			return err
		}
		if err := s.producer.BeginTransaction(); err != nil {
			return err
		}
	}
	ms := s.number(st.n)
	s.say("produce %v with priority %d in a transaction", ms, st.priority)
	s.open, s.hasMarkers = append(s.open, ms...), true
	return s.write(s.producer, st.priority, ms)
}

// createImplicitly asks for the topic as a producer does that may create it.
func (s *subject) createImplicitly(c *kgo.Client) error {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation, req.Topics = true, []kmsg.MetadataRequestTopic{{Topic: &s.name}}
	return s.await(func() error {
		res, err := req.RequestWith(s.ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(res.Topics[0].ErrorCode)
	})
}

func (s *subject) commit(step) error { return s.endTransaction("commit", kgo.TryCommit) }
func (s *subject) abort(step) error  { return s.endTransaction("abort", kgo.TryAbort) }

func (s *subject) endTransaction(how string, commit kgo.TransactionEndTry) error {
	if s.producer == nil {
		return nil
	}
	defer s.closeProducer()
	s.say("%s the transaction", how)
	if commit {
		s.confirm(s.open)
	}
	s.open = nil
	return s.producer.EndTransaction(s.ctx, commit)
}

func (s *subject) closeProducer() {
	if s.producer != nil {
		s.producer.Close()
		s.producer = nil
	}
}

// grow adds a partition, unless the queue refuses that.
func (s *subject) grow(step) error {
	s.say("CreatePartitions: one more")
	return s.withClient(func(c *kgo.Client) error {
		grown, err := kadm.NewClient(c).CreatePartitions(s.ctx, 1, s.name)
		if err = errors.Join(err, grown.Error()); errors.Is(err, kerr.PolicyViolation) {
			s.answered(kerr.PolicyViolation.Message)
			return nil
		}
		return err
	})
}

// share accepts messages as a member of the share group that has the queue's name.
func (s *subject) share(st step) error {
	n := min(st.n, s.takeable())
	if n == 0 || s.moved {
		return nil
	}
	s.say("share group %s, which starts at the earliest offset, accepts %d", s.name, n)
	if err := s.withClient(s.startShareAtEarliest); err != nil {
		return err
	}
	return s.withClient(func(c *kgo.Client) error {
		ctx, cancel := context.WithTimeout(s.ctx, s.patience)
		defer cancel()
		for n > 0 {
			records := c.PollFetches(ctx).Records()
			if len(records) == 0 && ctx.Err() != nil {
				return s.missing()
			}
			for _, r := range records {
				if err := s.handOut(r.Value, true); err != nil {
					return err
				}
			}
			c.MarkAcks(kgo.AckAccept)
			n -= len(records)
		}
		return c.FlushAcks(s.ctx)
	}, kgo.ShareGroup(s.name), kgo.ConsumeTopics(s.name), kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(20*time.Millisecond))
}

func (s *subject) startShareAtEarliest(c *kgo.Client) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: s.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	res, err := req.RequestWith(s.ctx, c)
	if err != nil {
		return err
	}
	return errors.Join(kerr.ErrorForCode(res.Resources[0].ErrorCode), s.broker.Settle())
}

func (s *subject) readMoved(st step) error {
	if !s.moved {
		return nil
	}
	s.say("group %s reads up to %d of each partition, and commits", s.movedGroup(), st.n)
	least, got := min(st.n, s.takeable()), 0
	err := s.readAsGroup(s.movedGroup(), st.n, func(body []byte) error {
		got++
		return s.handOut(body, true)
	})
	if err == nil && got < least {
		return faultf("the group of the moved queue never got %v", s.due(s.owed))
	}
	return err
}

func (s *subject) readAudit() error {
	if s.unread[auditGroup] == nil {
		return nil
	}
	s.say("group %s reads all, and commits", s.auditGroup())
	if err := s.readAsGroup(s.auditGroup(), math.MaxInt, func(body []byte) error { return s.read(auditGroup, body) }); err != nil {
		return err
	}
	return s.checkRead(auditGroup)
}

// deleteMovedGroup is what a tool does that clears groups without members. It may be refused.
func (s *subject) deleteMovedGroup(step) error {
	if !s.moved {
		return nil
	}
	s.say("DeleteGroups %s", s.movedGroup())
	return s.withClient(func(c *kgo.Client) error {
		_, err := kadm.NewClient(c).DeleteGroup(s.ctx, s.movedGroup())
		if refusal, ok := errors.AsType[*kerr.Error](err); ok {
			s.answered(refusal.Message)
			return nil
		}
		return err
	})
}

// readAsGroup reads as a consumer with Kafka's default auto.offset.reset does: where the group has
// no valid offset, it begins at the end. It sends the fetches itself, because a consumer of the
// client library does not tell when it has read everything.
func (s *subject) readAsGroup(group string, most int, each func(body []byte) error) error {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12) // the last one that takes the topic's name
	return s.withClient(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		ends, err := admin.ListCommittedOffsets(s.ctx, s.name)
		if err = errors.Join(err, ends.Error()); err != nil {
			return err
		}
		committed, err := admin.FetchOffsets(s.ctx, group)
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return err
		}
		var reached kadm.Offsets
		for part, end := range ends[s.name] {
			at := end.Offset
			if o, ok := committed.Lookup(s.name, part); ok && o.At >= 0 {
				if at, err = s.readPartition(c, end, o.At, most, each); err != nil {
					return err
				}
			}
			reached.AddOffset(s.name, part, at, -1)
		}
		return s.await(func() error { return admin.CommitAllOffsets(s.ctx, group, reached) })
	}, kgo.MaxVersions(versions))
}

// readPartition reads committed records from an offset on, and returns the offset to commit.
func (s *subject) readPartition(c *kgo.Client, end kadm.ListedOffset, at int64, most int, each func([]byte) error) (int64, error) {
	for at < end.Offset {
		part := kmsg.NewFetchRequestTopicPartition()
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = end.Partition, at, 1<<20
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = 1, 20, 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: s.name, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		res, err := req.RequestWith(s.ctx, c)
		if err != nil {
			return 0, err
		}
		how := kgo.ProcessFetchPartitionOpts{Topic: s.name, Partition: end.Partition, Offset: at, IsolationLevel: kgo.ReadCommitted()}
		got, next := kgo.ProcessFetchPartition(how, &res.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if errors.Is(got.Err, kerr.OffsetOutOfRange) {
			return end.Offset, nil
		} else if got.Err != nil {
			return 0, got.Err
		}
		for _, r := range got.Records {
			if err := each(r.Value); err != nil {
				return 0, err
			}
			if most--; most == 0 {
				return r.Offset + 1, nil
			}
		}
		at = next
	}
	return at, nil
}

// checkNothingLeft looks for remains of the queues, all of which are deleted.
func (g *stage) checkNothingLeft() error {
	const claims = "__claims"
	return g.withClient(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		return g.await(func() error {
			topics, err := kmsg.NewPtrMetadataRequest().RequestWith(g.ctx, c)
			if err != nil {
				return err
			}
			for _, t := range topics.Topics {
				if (*t.Topic)[0] == 'q' {
					return faultf("topic %s is left", *t.Topic)
				}
			}
			starts, err := admin.ListStartOffsets(g.ctx, claims)
			ends, err2 := admin.ListEndOffsets(g.ctx, claims)
			if err = errors.Join(err, err2, starts.Error(), ends.Error()); err != nil {
				return err
			}
			if first, next := starts[claims][0].Offset, ends[claims][0].Offset; first != next {
				return faultf("claims are left at the offsets %d to %d", first, next)
			}
			return nil
		})
	})
}
