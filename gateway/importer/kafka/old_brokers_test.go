package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

func TestOldKafkaIsFetchedByNameAndItsFormatIsChecked(t *testing.T) {
	t.Parallel()
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	k := &Kafka{Job: &importer.Job{Warn: func(line string) { t.Error(line) }}, Brokers: source.ListenAddrs()}
	if err := k.makeClients(); err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	defer k.backClient.Close()
	if err := k.client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	p := &kafkaPartition{topic: &kafkaTopic{name: "orders"}, stable: 2}
	k.topics["orders"], p.topic.partitions = p.topic, []*kafkaPartition{p}
	k.leaveOldFormats(t.Context())
	if s, err := k.fetch(t.Context(), p.topic.partitions, fetchMin); err != nil || s.records[p] != 1 || len(k.Left()) > 0 {
		t.Fatalf("a topic without an ID gives %+v, and %q is left (%v)", s, k.Left(), err)
	}

	source.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		res, old := req.ResponseKind().(*kmsg.FetchResponse), kmsg.NewFetchResponseTopicPartition()
		old.RecordBatches = (&kmsg.MessageV1{Magic: 1}).AppendTo(nil)
		res.Topics = []kmsg.FetchResponseTopic{{Topic: "orders", Partitions: []kmsg.FetchResponseTopicPartition{old}}}
		return res, nil, true
	})
	k.leaveOldFormats(t.Context())
	if left := k.Left(); len(left) != 1 || !strings.Contains(left[0], "before Kafka 0.11") {
		t.Errorf("%q is left", left)
	}
}

func TestOldKafkaFormatFailsTheGate(t *testing.T) {
	t.Parallel()
	for version, isOld := range map[string]bool{"0.9.0": true, "0.10.2-IV0": true, "0.11.0-IV2": false, "2.7-IV2": false} {
		verdict, reason := new(Kafka).judgeTopic(&kafkaTopic{oldFormat: checkFormat(version)})
		if (verdict == importapi.MustWait && strings.Contains(reason, "before Kafka 0.11")) != isOld {
			t.Errorf("%s: %s: %s", version, verdict, reason)
		}
	}
}
