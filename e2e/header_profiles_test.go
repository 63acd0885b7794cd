package e2e

import (
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestHeaderProfileAppliesOnEachPathToAMQP(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, _, ch := startBilling(t)
	producer := client.Kafka(t, b)
	produce := func(topic string) {
		r := client.Record(topic, 0, "{}")
		r.Headers = []kgo.RecordHeader{
			{Key: "n", Value: []byte("3")}, {Key: "correlation_id", Value: []byte("c")},
			{Key: "spring_json_header_types", Value: []byte(`{"n":"java.lang.Integer"}`)},
		}
		client.Produce(t, producer, r)
	}
	for profile, isAdapted := range map[string]func(amqp.Delivery) bool{
		"spring":     func(d amqp.Delivery) bool { return d.Headers["n"] == int32(3) },
		"faststream": func(d amqp.Delivery) bool { return d.CorrelationId == "c" },
		"watermill":  func(d amqp.Delivery) bool { _, ok := d.Headers["x-timestamp-ms"].(string); return ok },
	} {
		expect := func(path string, want bool) {
			must(t, b.Settle())
			if d, ok, err := ch.Get("billing", true); !ok || isAdapted(d) != want {
				t.Errorf("%s, %s: got %+v, %v", profile, path, d, err)
			}
		}
		must(t, trySettings(t, b, "billing", "header.profile=none"))
		must(t, trySettings(t, b, "paid", "header.profile="+profile))
		produce("paid")
		expect("routed", true)
		admin.MoveSays(t, b, "billing -to-group billing -topics paid", 0)
		produce("paid")
		admin.MoveSays(t, b, "billing -from-group billing", 0)
		expect("rolled back", true)
		produce("billing")
		expect("without a profile", false)
		must(t, trySettings(t, b, "billing", "header.profile="+profile))
		produce("billing")
		expect("delivered", true)
	}
}

func TestHeaderProfileChangesOnlyItsOwnTopic(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, conn, ch := startBilling(t)
	admin.CommandSays(t, b, "topic set paid header.profile=sprung", 1, "watermill")
	must(t, trySettings(t, b, "paid", "header.profile=spring", "record.key=json:customer"))
	must(t, trySettings(t, b, "billing", "record.key=json:customer"))
	publishVia(t, conn, "amq.topic", "paid", amqp.Table{"x-record-key": "copied", "n": int32(3)}, 1, []string{`{"customer":"ann"}`})
	must(t, b.Settle())
	r, types := client.FetchAll(t, b, "paid")[0], ""
	for _, h := range r.Headers {
		if h.Key == "spring_json_header_types" {
			types = string(h.Value)
		}
	}
	if string(r.Key) != "ann" || types != `{"n":"java.lang.Integer"}` {
		t.Errorf("the record has the key %q and the types %s", r.Key, types)
	}
	if d, _, err := ch.Get("billing", true); len(d.Headers) != 2 || d.Headers["x-record-key"] != "copied" {
		t.Errorf("the queue has the headers %v (%v)", d.Headers, err)
	}
}

func TestARedeliveryLoopNamesAMissingWatermillProfile(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	sim.Test(t)
	b, _, ch := startBilling(t)
	r := client.Record("paid", 0, "{}")
	r.Headers = []kgo.RecordHeader{{Key: "_watermill_message_uuid", Value: []byte("1")}}
	client.Produce(t, client.Kafka(t, b), r)
	for range 20 {
		must(t, client.Get(t, ch, "billing").Nack(false, true))
		time.Sleep(10 * time.Second) // of simulated time
	}
	admin.AwaitAPI(t, b, "overview", "set header.profile=watermill")
	must(t, trySettings(t, b, "billing", "header.profile=watermill"))
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ``); !strings.Contains(overview, "redelivery loop") || strings.Contains(overview, "Watermill") {
		t.Errorf("with the profile, the overview is %s", overview)
	}
}
