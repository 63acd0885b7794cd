package kafka

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

type configChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

func changeOf(op topic.Operation, name, value string) configChange {
	return configChange{Op: kmsg.IncrementalAlterConfigOp(op), Name: name, Value: &value}
}

func alterRequest(name string, changes ...configChange) *kmsg.IncrementalAlterConfigsRequest {
	rr := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: resourceTopic, ResourceName: name, Configs: changes}
	return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{rr}}
}

func (r *rawConn) alter(req *kmsg.IncrementalAlterConfigsRequest) (code int16) {
	return r.ask(req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

func (r *rawConn) deleteRecords(name string, p int32, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	rt := kmsg.DeleteRecordsRequestTopic{Topic: name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p, Offset: offset}}}
	req := &kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{rt}}
	return r.ask(req).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
}

func TestSettingsChangeWhollyOrNotAtAll(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, r := b.topic("t", nil), b.dial()
	const policy, retention = topic.ConfigCleanupPolicy, topic.ConfigRetentionMillis
	short := changeOf(topic.Set, retention, " 5")
	dry, twice, ofBroker := alterRequest("t", short), alterRequest("t", short), alterRequest("1", short)
	dry.ValidateOnly, twice.Resources, ofBroker.Resources[0].ResourceType = true, slices.Repeat(twice.Resources, 2), resourceBroker
	for i, step := range []struct {
		req    *kmsg.IncrementalAlterConfigsRequest
		code   int16
		config string
	}{
		{dry, codeNone, ""},
		{twice, codeInvalidRequest, ""},
		{ofBroker, codeInvalidRequest, ""},
		{alterRequest("t", short, short), codeInvalidRequest, ""},
		{alterRequest("t", short, configChange{Name: policy}), codeInvalidRequest, ""},
		{alterRequest("t", short, changeOf(4, policy, "delete")), codeInvalidRequest, ""},
		{alterRequest("t", short, changeOf(topic.Set, "no.such", "1")), codeInvalidConfig, ""},
		{alterRequest("t", short, changeOf(topic.Append, policy, "keep")), codeInvalidConfig, ""},
		{alterRequest("t", changeOf(topic.Append, retention, "1")), codeInvalidConfig, ""},
		{alterRequest("t", short), codeNone, "retention.ms:5"},
		{alterRequest("t", changeOf(topic.Append, policy, "compact, delete")), codeNone, "cleanup.policy:delete,compact retention.ms:5"},
		{alterRequest("t", changeOf(topic.Subtract, policy, "delete"), configChange{Op: 1, Name: retention}), codeNone, "cleanup.policy:compact"},
	} {
		code := r.alter(step.req)
		now, err := b.opts.Topics.FindID(tp.ID)
		if err != nil {
			t.Fatal(err)
		}
		if code != step.code || fmt.Sprint(now.Config) != "map["+step.config+"]" {
			t.Fatalf("step %d: error %d and %v, want %d and %q", i, code, now.Config, step.code, step.config)
		}
	}
	if p := r.produce(tp, 0, batchOf(t, nil, "no key")); p.ErrorCode != codeInvalidRecord {
		t.Errorf("a record without a key in the now compacted topic: error %d", p.ErrorCode)
	}
}

func TestDeleteRecordsMovesTheStart(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	tp, r := b.topic("t", nil), b.dial()
	values := []string{"a", "b", "c", "d"}
	r.mustProduce(tp, values...)
	b.topic("table", func(s *topic.Spec) { s.Config = map[string]string{"cleanup.policy": "compact"} })
	got := []int16{
		r.deleteRecords("t", 0, 5).ErrorCode, r.deleteRecords("t", 0, -2).ErrorCode,
		r.deleteRecords("t", 1, 0).ErrorCode, r.deleteRecords("table", 0, 0).ErrorCode,
	}
	if want := []int16{codeOffsetOutOfRange, codeOffsetOutOfRange, codeUnknownTopicOrPartition, codePolicyViolation}; !slices.Equal(got, want) {
		t.Errorf("errors %v, want %v", got, want)
	}
	for _, step := range []struct{ offset, start int64 }{{0, 0}, {2, 2}, {1, 2}, {upToHighWatermark, 4}} {
		if out := r.deleteRecords("t", 0, step.offset); out.ErrorCode != codeNone || out.LowWatermark != step.start {
			t.Fatalf("%+v: %+v", step, out)
		}
		p := r.fetch(tp, step.start)
		if left := valuesOf(recordsOf(t, p.RecordBatches)); p.LogStartOffset != step.start || !slices.Equal(left, values[step.start:]) {
			t.Errorf("%+v: %q are left from offset %d on", step, left, p.LogStartOffset)
		}
	}
}

func TestQueuesAreNotTrimmedAndInternalTopicsNotChanged(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	b.topic("queue", func(s *topic.Spec) { s.AckPolicy = topic.Delete })
	b.topic("internal", func(s *topic.Spec) { s.Internal = true })
	r := b.dial()
	for name, want := range map[string]int16{"queue": codePolicyViolation, "internal": codeTopicAuthorizationFailed, "none": codeUnknownTopicOrPartition} {
		altered, trimmed := r.alter(alterRequest(name)), r.deleteRecords(name, 0, 0).ErrorCode
		if trimmed != want || name == "queue" && altered != 0 || name != "queue" && altered != want {
			t.Errorf("%s: errors %d and %d, want %d", name, altered, trimmed, want)
		}
	}
}

func TestAnyNodeWithAMajorityAltersAndTrims(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	c.nodes[0].dial().mustProduce(c.topic("t", 1), "a", "b")
	r := c.nodes[1].dial()
	for down, want := range map[error][2]int16{nil: {}, errNoMajority: {codeNotController, codeNotLeaderOrFollower}} {
		if c.nodes[1].seat.Mend(); down != nil {
			c.nodes[1].seat.Isolate(down)
		}
		if got := [2]int16{r.alter(alterRequest("t")), r.deleteRecords("t", 0, 2).ErrorCode}; got != want {
			t.Errorf("with %v: errors %v, want %v", down, got, want)
		}
	}
}
