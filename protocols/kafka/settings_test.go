package kafka

import (
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestToolsGetTheTopicsTheyAskFor(t *testing.T) {
	t.Parallel()
	r := startBroker(t, nil).dial()
	for name, config := range map[string]map[string]string{
		"repartition": {"cleanup.policy": "delete", "segment.bytes": "52428800", "retention.ms": "-1", "message.timestamp.type": "CreateTime"},
		"changelog":   {"cleanup.policy": "compact,delete", "retention.ms": "172800000"},
		"own":         {"retention.ms": "-1", "route.exchange": "amq.topic", "record.key": "json:id", "delay.enable": "true"},
		"source":      {"compression.type": "lz4", "cleanup.policy": "compact", "min.insync.replicas": "2"},
		"mirrored":    {"segment.ms": "604800000", "min.compaction.lag.ms": "0", "cleanup.policy": "compact, delete"},
	} {
		requested, want := wished(name, 3, 1), map[string]string{}
		for key, value := range config {
			requested, want[key] = configured(requested, key, &value), strings.ReplaceAll(value, " ", "")
		}
		if name == "own" { // a real Kafka would refuse the other settings
			want = map[string]string{"retention.ms": "-1"}
		}
		if out := r.ask(createRequest(7, requested)).(*kmsg.CreateTopicsResponse).Topics[0]; out.ErrorCode != codeNone {
			t.Fatalf("%s: %s", name, *out.ErrorMessage)
		}
		if n := len(r.ask(metadataRequest(12, false, name)).(*kmsg.MetadataResponse).Topics[0].Partitions); n != 3 {
			t.Errorf("%s has %d partitions", name, n)
		}
		req := &kmsg.DescribeConfigsRequest{Version: 4, IncludeDocumentation: true}
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: resourceTopic, ResourceName: name}}
		copied := map[string]string{}
		for _, cf := range r.ask(req).(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
			if cf.Source != sourceTopic || cf.ReadOnly { // as MirrorMaker chooses
				continue
			}
			copied[cf.Name] = *cf.Value
			if idle := cf.Name == "compression.type" || cf.Name == "min.insync.replicas"; idle != strings.HasPrefix(*cf.Documentation, "No effect") {
				t.Errorf("%s: %s", cf.Name, *cf.Documentation)
			}
		}
		if !maps.Equal(copied, want) {
			t.Errorf("%s shows %v, want %v", name, copied, want)
		}
	}
}

func TestRecordsAreHeldToTheTopicsSettings(t *testing.T) {
	t.Parallel()
	now := time.Now().UnixMilli()
	b := startBroker(t, func(o *Options) { o.Now = func() time.Time { return time.UnixMilli(now) } })
	r := b.dial()
	compact := map[string]string{"cleanup.policy": "delete, compact"}
	bounded := map[string]string{topic.ConfigTimestampAfter: "100", topic.ConfigTimestampBefore: "200"}
	stamped := map[string]string{topic.ConfigTimestampAfter: "100", topic.ConfigTimestampType: "LogAppendTime"}
	for name, c := range map[string]struct {
		config    map[string]string
		key       []byte
		timestamp int64
		want      int16
	}{
		"no-key":       {compact, nil, now, codeInvalidRecord},
		"empty-key":    {compact, []byte{}, now, codeNone},
		"unbounded":    {nil, nil, math.MaxInt64, codeNone},
		"latest":       {bounded, nil, now + 100, codeNone},
		"too-late":     {bounded, nil, now + 101, codeInvalidTimestamp},
		"earliest":     {bounded, nil, now - 200, codeNone},
		"too-early":    {bounded, nil, now - 201, codeInvalidTimestamp},
		"no-timestamp": {bounded, nil, -1, codeNone},
		"stamped":      {stamped, nil, now + 101, codeNone},
	} {
		tp := b.topic(name, func(s *topic.Spec) { s.Config = c.config })
		for _, codec := range []record.Codec{record.None, record.Zstd} {
			raw := batchOf(t, func(b *record.Builder) {
				b.SetCodec(codec)
				b.Append(now, []byte("good"), nil, nil)
				b.Append(c.timestamp, c.key, nil, nil)
			})
			if p := r.produce(tp, 0, raw); p.ErrorCode != c.want {
				t.Errorf("%s, %v: error %d, want %d", name, codec, p.ErrorCode, c.want)
			}
		}
		if n := r.fetch(tp, 0).HighWatermark; (n == 0) != (c.want != codeNone) {
			t.Errorf("%s: %d records are stored", name, n)
		}
	}
}
