package server

import (
	"regexp"
	"strconv"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// figure returns the value of a series of /metrics.
func (b *broker) figure(series string) float64 {
	_, text := b.get("/metrics")
	found := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(text)
	if found == nil {
		b.t.Fatalf("/metrics has no %s", series)
	}
	value, err := strconv.ParseFloat(found[1], 64)
	if err != nil {
		b.t.Fatal(err)
	}
	return value
}

func TestConfirmsOfEachProtocolAreTimed(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.must(b.channel().Publish("", "strict", false, false, text(fitting)))
	if b.confirmed("", "strict", text(misfit("confirm"))) || !b.confirmed("", "strict", text(fitting)) {
		t.Fatal("AMQP confirms the wrong messages")
	}
	b.must(b.send10(amqp10.SenderSettleModeSettled, fitting))
	b.must(b.send10(amqp10.SenderSettleModeUnsettled, fitting))
	record := func() *kgo.Record { return &kgo.Record{Topic: "strict", Value: []byte(fitting)} }
	b.must(b.kafka().ProduceSync(t.Context(), record(), record(), record()).FirstErr())
	device, _ := b.mqtt5(&paho.Connect{}, nil)
	for qos := range byte(3) {
		_, err := device.Publish(t.Context(), &paho.Publish{Topic: "strict/1", QoS: qos, Payload: []byte(fitting)})
		b.must(err)
	}
	for _, body := range []string{fitting, misfit("http")} {
		b.send("guest", "POST /api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"strict","properties":{},"payload_encoding":"string","payload":`+strconv.Quote(body)+`}`)
	}

	for protocol, want := range map[string]float64{"amqp091": 1, "amqp10": 1, "kafka": 3, "mqtt": 2, "http": 1} {
		label := `{protocol="` + protocol + `"}`
		count, sum := b.figure("polylog_confirm_seconds_count"+label), b.figure("polylog_confirm_seconds_sum"+label)
		if count != want || sum <= 0 {
			t.Errorf("%s has %v confirms in %v s, want %v", protocol, count, sum, want)
		}
	}
	for _, series := range []string{
		`polylog_busy_seconds_total{stage="ordering"}`, `polylog_busy_seconds_total{stage="writing"}`, "polylog_log_sync_seconds_count",
	} {
		seed.Await(t, series+" has grown", func() bool { return b.figure(series) > 0 })
	}
}
