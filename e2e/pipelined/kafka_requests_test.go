package pipelined

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaStep is a request, and what of its answer is compared.
type kafkaStep struct {
	name    string
	request kmsg.Request
	// outcome is nil for a request that gets no answer.
	outcome func(kmsg.Response) string
}

func kafkaStepOf[R kmsg.Response](name string, version int16, request kmsg.Request, outcome func(R) []any) kafkaStep {
	request.SetVersion(version)
	return kafkaStep{name, request, func(r kmsg.Response) string { return fmt.Sprint(outcome(r.(R))) }}
}

// kafkaNames are the objects that one sequence works on. All have the same name, which no outcome
// contains, so that one broker can play a sequence twice.
type kafkaNames string

const kafkaTimeoutMillis = 60_000

func (n kafkaNames) create() kafkaStep {
	return kafkaStepOf("create the topic", 4, &kmsg.CreateTopicsRequest{
		TimeoutMillis: kafkaTimeoutMillis, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: string(n), NumPartitions: 1, ReplicationFactor: -1}},
	}, func(r *kmsg.CreateTopicsResponse) []any { return []any{r.Topics[0].ErrorCode} })
}

func (n kafkaNames) delete() kafkaStep {
	return kafkaStepOf("delete the topic", 3, &kmsg.DeleteTopicsRequest{TimeoutMillis: kafkaTimeoutMillis, TopicNames: []string{string(n)}},
		func(r *kmsg.DeleteTopicsResponse) []any { return []any{r.Topics[0].ErrorCode} })
}

func (n kafkaNames) grow(count int32) kafkaStep {
	return kafkaStepOf(fmt.Sprint("grow the topic to ", count), 1, &kmsg.CreatePartitionsRequest{
		TimeoutMillis: kafkaTimeoutMillis, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: string(n), Count: count}},
	}, func(r *kmsg.CreatePartitionsResponse) []any { return []any{r.Topics[0].ErrorCode} })
}

func (n kafkaNames) metadata() kafkaStep {
	return kafkaStepOf("count the partitions", 8, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(string(n))}}},
		func(r *kmsg.MetadataResponse) []any { return []any{r.Topics[0].ErrorCode, len(r.Topics[0].Partitions)} })
}

func (n kafkaNames) setRetention(days int) kafkaStep {
	return kafkaStepOf(fmt.Sprint("set the retention to ", days), 0, &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: string(n),
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new(fmt.Sprint(int64(days) * kafkaDay))}},
		}},
	}, func(r *kmsg.IncrementalAlterConfigsResponse) []any { return []any{r.Resources[0].ErrorCode} })
}

const kafkaDay = int64(24 * time.Hour / time.Millisecond)

func (n kafkaNames) retention() kafkaStep {
	return kafkaStepOf("read the retention", 2, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: string(n), ConfigNames: []string{"retention.ms"}},
	}}, func(r *kmsg.DescribeConfigsResponse) []any {
		out := []any{r.Resources[0].ErrorCode}
		for _, c := range r.Resources[0].Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				out = append(out, *c.Value)
			}
		}
		return out
	})
}

func (n kafkaNames) produce(acks int16) kafkaStep {
	record, now := kmsg.Record{Value: []byte("record")}, time.Now().UnixMilli()
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := (&kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(batch[8:], uint32(len(batch)-12))
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	step := kafkaStepOf(fmt.Sprint("produce with acks=", acks), 7, &kmsg.ProduceRequest{
		Acks: acks, TimeoutMillis: kafkaTimeoutMillis,
		Topics: []kmsg.ProduceRequestTopic{{Topic: string(n), Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}},
	}, func(r *kmsg.ProduceResponse) []any {
		return []any{r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].BaseOffset}
	})
	if acks == 0 {
		step.outcome = nil
	}
	return step
}

// offset asks for the latest offset with the timestamp -1, and for the earliest with -2.
func (n kafkaNames) offset(timestamp int64) kafkaStep {
	return kafkaStepOf(fmt.Sprint("list the offset at ", timestamp), 3, &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: string(n), Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}}},
	}}, func(r *kmsg.ListOffsetsResponse) []any {
		return []any{r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].Offset}
	})
}

func (n kafkaNames) fetch() kafkaStep {
	return kafkaStepOf("fetch from 0", 6, &kmsg.FetchRequest{ReplicaID: -1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{
		{Topic: string(n), Partitions: []kmsg.FetchRequestTopicPartition{{LogStartOffset: -1, PartitionMaxBytes: 1 << 20}}},
	}}, func(r *kmsg.FetchResponse) []any {
		if p := r.Topics[0].Partitions[0]; p.ErrorCode == 0 {
			return []any{0, p.HighWatermark}
		}
		return []any{r.Topics[0].Partitions[0].ErrorCode}
	})
}

func (n kafkaNames) deleteRecords() kafkaStep {
	return kafkaStepOf("delete all records", 1, &kmsg.DeleteRecordsRequest{TimeoutMillis: kafkaTimeoutMillis, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: string(n), Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
	}}, func(r *kmsg.DeleteRecordsResponse) []any {
		return []any{r.Topics[0].Partitions[0].ErrorCode, r.Topics[0].Partitions[0].LowWatermark}
	})
}

func (n kafkaNames) commit(offset int64) kafkaStep {
	return kafkaStepOf(fmt.Sprint("commit the offset ", offset), 5, &kmsg.OffsetCommitRequest{
		Group: string(n), Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: string(n), Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}},
	}, func(r *kmsg.OffsetCommitResponse) []any { return []any{r.Topics[0].Partitions[0].ErrorCode} })
}

func (n kafkaNames) committed() kafkaStep {
	return kafkaStepOf("read the committed offset", 5, &kmsg.OffsetFetchRequest{
		Group: string(n), Topics: []kmsg.OffsetFetchRequestTopic{{Topic: string(n), Partitions: []int32{0}}},
	}, func(r *kmsg.OffsetFetchResponse) []any {
		out := []any{r.ErrorCode}
		for _, t := range r.Topics {
			out = append(out, t.Partitions[0].Offset)
		}
		return out
	})
}

// deleteGroup compares no code, because Kafka keeps a group without offsets until its next cleanup.
func (n kafkaNames) deleteGroup() kafkaStep {
	return kafkaStepOf("delete the group", 1, &kmsg.DeleteGroupsRequest{Groups: []string{string(n)}},
		func(*kmsg.DeleteGroupsResponse) []any { return nil })
}

func (n kafkaNames) setQuota(megabytes int) kafkaStep {
	return kafkaStepOf(fmt.Sprint("set the quota to ", megabytes), 0, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: new(string(n))}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: float64(megabytes << 20)}},
	}}}, func(r *kmsg.AlterClientQuotasResponse) []any { return []any{r.Entries[0].ErrorCode} })
}

func (n kafkaNames) quota() kafkaStep {
	return kafkaStepOf("read the quota", 0, &kmsg.DescribeClientQuotasRequest{
		Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "client-id", Match: new(string(n))}},
	}, func(r *kmsg.DescribeClientQuotasResponse) []any {
		out := []any{r.ErrorCode}
		for _, e := range r.Entries {
			out = append(out, e.Values[0].Value)
		}
		return out
	})
}

func (n kafkaNames) initProducer() kafkaStep {
	return kafkaStepOf("begin a producer's epoch", 1, &kmsg.InitProducerIDRequest{TransactionalID: new(string(n)), TransactionTimeoutMillis: kafkaTimeoutMillis},
		func(r *kmsg.InitProducerIDResponse) []any { return []any{r.ErrorCode, r.ProducerEpoch} })
}

func (n kafkaNames) describeProducer() kafkaStep {
	return kafkaStepOf("read the producer's epoch", 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{string(n)}},
		func(r *kmsg.DescribeTransactionsResponse) []any {
			if s := r.TransactionStates[0]; s.ErrorCode == 0 {
				return []any{0, s.ProducerEpoch}
			}
			return []any{r.TransactionStates[0].ErrorCode}
		})
}

// groupsOfSteps returns, in groups, the requests that can see each other's effects.
func (n kafkaNames) groupsOfSteps(r *rand.Rand) [][]kafkaStep {
	number := 1 + r.IntN(9)
	return [][]kafkaStep{
		{n.create(), n.delete(), n.grow(int32(number)), n.metadata(), n.setRetention(number), n.retention(), n.produce(-1), n.commit(int64(number))},
		{n.produce(-1), n.produce(1), n.produce(0), n.offset(-1), n.offset(-2), n.fetch(), n.deleteRecords(), n.delete()},
		{n.commit(int64(number)), n.committed(), n.deleteGroup(), n.delete()},
		{n.setQuota(number), n.quota()},
		{n.initProducer(), n.describeProducer()},
	}
}

// draw returns pairs of requests that can see each other's effects, each followed by reads of
// the state that they change.
func (n kafkaNames) draw(seed uint64, pairs int) (steps []kafkaStep) {
	r := rand.New(rand.NewPCG(seed, 0))
	for range pairs {
		group := []int{0, 0, 0, 1, 1, 1, 2, 2, 3, 4}[r.IntN(10)]
		steps = append(steps, n.create())
		exists := true
		for range 2 {
			choices := n.groupsOfSteps(r)[group]
			step := choices[r.IntN(len(choices))]
			if step.outcome == nil && !exists { // The broker would close the connection.
				step = n.produce(1)
			}
			exists = exists && step.request.Key() != int16(kmsg.DeleteTopics)
			steps = append(steps, step)
		}
		steps = append(steps, [][]kafkaStep{{n.metadata(), n.retention()}, {n.offset(-1), n.offset(-2)}, {n.committed()}, {n.quota()}, {n.describeProducer()}}[group]...)
	}
	return steps
}
