package kafka

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore/record"
)

// The copy has checked its look at Kafka, and was then frozen until Kafka closed its connection.
func TestAFrozenCopyWritesNothingOverANewConnection(t *testing.T) {
	t.Parallel()
	source, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	k := &Kafka{Job: &importer.Job{}, Brokers: source.ListenAddrs()}
	if err := k.makeClients(); err != nil {
		t.Fatal(err)
	}
	defer k.client.Close()
	defer k.backClient.Close()
	topics, err := kadm.NewClient(k.backClient).ListTopics(t.Context())
	b := record.NewBuilder()
	b.Append(0, nil, []byte("order"), nil)
	batch, buildErr := b.Build()
	if err = errors.Join(err, buildErr); err != nil {
		t.Fatal(err)
	}
	p := &kafkaPartition{topic: &kafkaTopic{name: "orders", id: topics["orders"].ID}, leader: topics["orders"].Partitions[0].Leader}
	for want, age := range []time.Duration{24 * time.Hour, -time.Hour} { // the second stays fresh on a busy machine
		p.back = &wayBack{seen: time.Now().Add(-age)}
		refusal := k.produce(t.Context(), []*kafkaPartition{p}, map[*kafkaPartition][]byte{p: batch.Bytes()})[p]
		ends, err := k.admin.ListEndOffsets(t.Context(), "orders")
		if end, _ := ends.Lookup("orders", 0); err != nil || end.Offset != int64(want) {
			t.Fatalf("%v after its look, the copy has written %d records (%v, %v)", age, end.Offset, refusal, err)
		}
	}
}

func TestAFrozenSurveyMakesNoReportLate(t *testing.T) {
	t.Parallel()
	if quick, frozen := copyTime(time.Millisecond), copyTime(time.Hour); quick != importer.RoundTime || frozen > importapi.ReportLate/2 {
		t.Errorf("a round copies for %v, and for %v after a freeze", quick, frozen)
	}
}
