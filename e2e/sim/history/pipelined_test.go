package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The clients of this file send Kafka requests on one connection without waiting for the answers,
// and repeat none. So the order in which the requests take effect is the broker's doing alone.

// answerLimit is longer than the timeout of any request here.
const answerLimit, requestTimeout = 15 * time.Second, 5000

type pipeline struct{ net.Conn }

func (p pipeline) send(requests ...kmsg.Request) error {
	var all []byte
	for _, req := range requests {
		all = append(all, kmsg.NewRequestFormatter(kmsg.FormatterClientID("pipeline")).AppendRequest(nil, req, 0)...)
	}
	_, err := p.Write(all)
	return err
}

func (p pipeline) answerTo(req kmsg.Request) (kmsg.Response, error) {
	var size int32
	if err := errors.Join(p.SetReadDeadline(time.Now().Add(answerLimit)), binary.Read(p, binary.BigEndian, &size)); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(p, frame); err != nil {
		return nil, err
	}
	header, res := 4, req.ResponseKind()
	if req.IsFlexible() {
		header++
	}
	return res, res.ReadFrom(frame[header:])
}

// produceRequest has one batch without a producer id.
func produceRequest(topic string, partition int32, acks int16, records ...*kgo.Record) *kmsg.ProduceRequest {
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: int32(len(records) - 1), FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(len(records)),
	}
	for i, r := range records {
		stored := kmsg.Record{OffsetDelta: int32(i), Value: r.Value}
		for _, h := range r.Headers {
			stored.Headers = append(stored.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
		}
		stored.Length = int32(len(stored.AppendTo(nil)) - 1) // without the length itself
		batch.Records = stored.AppendTo(batch.Records)
	}
	const lengthAt, checksumAt = 8, 17
	raw := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthAt:], uint32(len(raw)-lengthAt-4))
	binary.BigEndian.PutUint32(raw[checksumAt:], crc32.Checksum(raw[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return &kmsg.ProduceRequest{Version: 9, Acks: acks, TimeoutMillis: requestTimeout, Topics: []kmsg.ProduceRequestTopic{{
		Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: raw}},
	}}}
}

// sentBatch waits for its answer.
type sentBatch struct {
	request  *kmsg.ProduceRequest
	messages []*message
}

// producePlainly is a producer that is not idempotent. No sequence number keeps its order.
func producePlainly(v *visit) error {
	socket, err := v.dial(v.node.Kafka)
	if err != nil {
		return err
	}
	p, waiting, failed := pipeline{socket}, make(chan sentBatch, pick(v.rand, 1, 5, 100)), make(chan error, 1)
	defer close(waiting)
	go func() { failed <- v.readAnswers(p, waiting) }()
	for v.goesOn() {
		for ms := v.burst(); len(ms) > 0; {
			b := v.plainBatch(ms[:1+v.rand.IntN(min(len(ms), 2))])
			if ms = ms[len(b.messages):]; b.request.Acks != 0 {
				select {
				case waiting <- b:
				case err := <-failed:
					return err
				}
			}
			if err := p.send(b.request); err != nil {
				return err
			}
		}
		if len(failed) > 0 {
			return <-failed
		}
	}
	return nil
}

func (v *visit) plainBatch(ms []*message) sentBatch {
	var records []*kgo.Record
	for _, m := range ms {
		records = append(records, v.record(m))
	}
	partition := int32(0)
	if v.flow.has("partitions") {
		partition = v.rand.Int32N(3)
	}
	return sentBatch{produceRequest(v.flow.name, partition, pick[int16](v.rand, -1, -1, -1, -1, 1, 1, 0), records...), ms}
}

func (v *visit) readAnswers(p pipeline, waiting <-chan sentBatch) error {
	for b := range waiting {
		res, err := p.answerTo(b.request)
		if err != nil {
			return err
		}
		answer := res.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if v.checkAnswer(kerr.ErrorForCode(answer.ErrorCode)); answer.ErrorCode != 0 {
			continue
		}
		for i, m := range b.messages {
			if answer.BaseOffset >= 0 && !v.flow.has("priority", "quorum") { // see beginWrite
				v.locate(m, place{v.flow.name, answer.Partition, answer.BaseOffset + int64(i)})
			}
		}
		v.confirm(b.messages...)
	}
	return nil
}

// In the scene "admin", a job creates, changes, fills, trims and deletes a topic, all in one write.
// Each answer must be that of a broker which carries out the requests one after the other.

// modelTopic is the topic as such a broker has it.
type modelTopic struct {
	name        string
	exists      bool
	retention   int
	first, next int64
}

// adminStep is a request with the answer that it must get.
type adminStep struct {
	request kmsg.Request
	code    int16
	value   any // counts only without an error
	read    func(kmsg.Response) (code int16, value any)
}

var adminSteps = map[string]func(*modelTopic) adminStep{
	"create": (*modelTopic).create, "delete": (*modelTopic).delete, "alter": (*modelTopic).alter, "describe": (*modelTopic).describe,
	"produce": (*modelTopic).produce, "trim": (*modelTopic).trim, "list": (*modelTopic).list,
}

const retentionKey = "retention.ms"

// code is that of a request which needs the topic.
func (t *modelTopic) code() int16 {
	if t.exists {
		return 0
	}
	return kerr.UnknownTopicOrPartition.Code
}

func (t *modelTopic) newRetention() *string {
	t.retention = 1e10 + rand.IntN(1e9) // longer than any history
	return new(strconv.Itoa(t.retention))
}

func (t *modelTopic) create() adminStep {
	code, topic := kerr.TopicAlreadyExists.Code, kmsg.CreateTopicsRequestTopic{Topic: t.name, NumPartitions: 1, ReplicationFactor: -1}
	if !t.exists {
		code, *t = 0, modelTopic{name: t.name, exists: true}
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: retentionKey, Value: t.newRetention()}}
	}
	req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: requestTimeout, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	return adminStep{req, code, nil, func(r kmsg.Response) (int16, any) { return r.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, nil }}
}

func (t *modelTopic) delete() adminStep {
	req, code := &kmsg.DeleteTopicsRequest{Version: 3, TimeoutMillis: requestTimeout, TopicNames: []string{t.name}}, t.code()
	t.exists = false
	return adminStep{req, code, nil, func(r kmsg.Response) (int16, any) { return r.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, nil }}
}

func (t *modelTopic) alter() adminStep {
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: retentionKey, Value: t.newRetention()}},
	}}}
	return adminStep{req, t.code(), nil, func(r kmsg.Response) (int16, any) {
		return r.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode, nil
	}}
}

func (t *modelTopic) describe() adminStep {
	req := &kmsg.DescribeConfigsRequest{Version: 2, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name, ConfigNames: []string{retentionKey},
	}}}
	return adminStep{req, t.code(), strconv.Itoa(t.retention), func(r kmsg.Response) (code int16, value any) {
		answer := r.(*kmsg.DescribeConfigsResponse).Resources[0]
		if len(answer.Configs) == 1 {
			value = *answer.Configs[0].Value
		}
		return answer.ErrorCode, value
	}}
}

func (t *modelTopic) produce() adminStep {
	t.next++
	return adminStep{produceRequest(t.name, 0, -1, &kgo.Record{Value: []byte(foreign)}), t.code(), t.next - 1, func(r kmsg.Response) (int16, any) {
		answer := r.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		return answer.ErrorCode, answer.BaseOffset
	}}
}

func (t *modelTopic) trim() adminStep {
	t.first = t.next
	req := &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: requestTimeout, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: t.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}},
	}}}
	return adminStep{req, t.code(), t.first, func(r kmsg.Response) (int16, any) {
		answer := r.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
		return answer.ErrorCode, answer.LowWatermark
	}}
}

func (t *modelTopic) list() adminStep {
	const latest, earliest = -1, -2
	at, offset := int64(latest), t.next
	if rand.IntN(2) == 0 {
		at, offset = earliest, t.first
	}
	req := &kmsg.ListOffsetsRequest{Version: 3, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: t.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: at}},
	}}}
	return adminStep{req, t.code(), offset, func(r kmsg.Response) (int16, any) {
		answer := r.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		return answer.ErrorCode, answer.Offset
	}}
}

func administerAtOnce(s scene, _ time.Duration) {
	topic, r := &modelTopic{name: s.name}, s.newRand(s.name)
	var words []string
	var steps []adminStep
	var requests []kmsg.Request
	for range 4 + r.IntN(12) {
		word := pick(r, names(adminSteps)...)
		if !topic.exists && r.IntN(4) > 0 {
			word = "create"
		}
		step := adminSteps[word](topic)
		words, steps, requests = append(words, word), append(steps, step), append(requests, step.request)
	}
	s.tryOnce("order", checkPipelined, fmt.Sprint(words), func(v *visit) error {
		socket, err := v.dial(v.node.Kafka)
		if err == nil {
			err = pipeline{socket}.send(requests...)
		}
		for i := 0; err == nil && i < len(steps); i++ {
			var res kmsg.Response
			if res, err = (pipeline{socket}).answerTo(requests[i]); err != nil {
				break
			}
			if code, value := steps[i].read(res); code != steps[i].code || code == 0 && value != steps[i].value {
				err = fmt.Errorf("request %d (%s) gets code %d and %v, want %d and %v", i+1, words[i], code, value, steps[i].code, steps[i].value)
			}
		}
		return err
	})
}
