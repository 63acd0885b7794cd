package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

func TestAnOperatorAbortsAWholeTransaction(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	orders, bills := b.topic("orders", nil), b.topic("bills", nil)
	b.topic("other", nil)
	producer, admin := b.client(kgo.TransactionalID("stuck")), kadm.NewClient(b.client())
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "bills"}).FirstErr())
	id, epoch, err := producer.ProducerID(t.Context())
	must(t, err)
	for _, step := range []struct {
		marker kadm.TxnMarkers
		topic  string
		code   int16
		open   bool
	}{
		{kadm.TxnMarkers{ProducerEpoch: epoch, Commit: true}, "orders", codeInvalidRequest, true},
		{kadm.TxnMarkers{ProducerEpoch: epoch + 1}, "orders", codeInvalidProducerEpoch, true},
		{kadm.TxnMarkers{ProducerEpoch: epoch}, "other", codeNone, true},
		{kadm.TxnMarkers{ProducerEpoch: epoch}, "orders", codeNone, false},
		{kadm.TxnMarkers{ProducerEpoch: epoch}, "orders", codeNone, false},
	} {
		step.marker.ProducerID = id
		step.marker.Topics.Add(step.topic, 0)
		answers, err := admin.WriteTxnMarkers(t.Context(), step.marker)
		must(t, err)
		if got := answers[id].Topics[step.topic].Partitions[0].Err; got != kerr.ErrorForCode(step.code) {
			t.Errorf("%+v: %v", step, got)
		}
		for _, sh := range append(orders.Shards[:1:1], bills.Shards...) {
			if open := transaction.OpenSince(b.opts.Store, sh, id) >= 0; open != step.open {
				t.Errorf("%+v: open is %v", step, open)
			}
		}
	}
	if producer.EndTransaction(t.Context(), kgo.TryCommit) == nil {
		t.Error("the producer commits what was aborted")
	}
}

func TestConfigResourcesAreListed(t *testing.T) {
	t.Parallel()
	b := startBroker(t, nil)
	b.topic("jobs", nil)
	r := b.dial()
	r.setGroup("workers", "share.delivery.count.limit", "3")
	for _, c := range []struct {
		version int16
		types   []int8
		want    string
	}{
		{0, nil, "error 0"},
		{1, nil, fmt.Sprintf("error 0, 2 jobs, 4 %d, 32 workers", b.opts.NodeID)},
		{1, []int8{32, 16, 32}, "error 0, 32 workers"},
		{1, []int8{2, 3}, "error 35"},
	} {
		resp := r.ask(&kmsg.ListConfigResourcesRequest{Version: c.version, ResourceTypes: c.types}).(*kmsg.ListConfigResourcesResponse)
		got := fmt.Sprint("error ", resp.ErrorCode)
		for _, found := range resp.ConfigResources {
			got += fmt.Sprintf(", %d %s", found.Type, found.Name)
		}
		if got != c.want {
			t.Errorf("v%d of %v: got %q, want %q", c.version, c.types, got, c.want)
		}
	}
}
