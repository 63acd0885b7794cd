package server

import (
	"net"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

func TestTakenMQTTPortStopsOnlyABrokerThatWasGivenIt(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	c := config.Default() // all values still count as defaults
	c.Data, c.AMQP.Listen, c.Kafka.Listen, c.HTTP.Listen = t.TempDir(), "127.0.0.1:0", "", ""
	c.MQTT.Listen = taken.Addr().String()
	c.Storage.SegmentBytes = 4 << 20
	b := launch(t, Options{Config: c})
	if b.Addresses()["mqtt"] != "" || b.logs.FilterMessageSnippet("starting without MQTT").Len() != 1 {
		t.Errorf("the addresses are %v, and the log is %v", b.Addresses(), b.logs.All())
	}

	both := *c
	both.Data, both.AMQP.Listen = t.TempDir(), c.MQTT.Listen
	_, err = New(t.Context(), Options{Config: &both, Log: zap.NewNop()})
	if err == nil || !strings.Contains(err.Error(), "mqtt.listen") {
		t.Errorf("a start that fails anyway does not name MQTT's port: %v", err)
	}

	_, err = New(t.Context(), Options{Config: configure(t, settings{"mqtt.listen": c.MQTT.Listen}), Log: zap.NewNop()})
	if err == nil || !strings.Contains(err.Error(), "mqtt.listen") {
		t.Errorf("a start on the configured port ends with %v", err)
	}
}
