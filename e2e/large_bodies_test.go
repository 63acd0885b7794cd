package e2e

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestLargeBodiesReuseTheirBuffers(t *testing.T) {
	t.Parallel()
	// Pools have a buffer for each thread, and the cleaning of a full segment would allocate too.
	b := harness.Start(t, harness.Options{Alone: true, STOMP: true, Env: []string{"GOMAXPROCS=2", "POLYLOG_STORAGE_SEGMENT_BYTES=256MiB"}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "scans", nil)
	must(t, ch.QueueBind("scans", "devices.*", "amq.topic", false, nil))
	_, session, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
	must(t, err)
	stomp, device := client.DialSTOMP(t, b.STOMP), client.ConnectPaho(t, b, &paho.Connect{ClientID: "scanner", CleanStart: true})
	const size, warmUp, measured = 1 << 20, 8, 24
	for protocol, publish := range map[string]func([]byte){
		"AMQP 0-9-1": func(body []byte) { client.PublishConfirmed(t, conn, "scans", string(body)) },
		"AMQP 1.0":   func(body []byte) { must(t, client.SendAMQP10(t.Context(), session, "/queues/scans", body)) },
		"STOMP":      func(body []byte) { must(t, stomp.Send("/amq/queue/scans", string(body))) },
		"MQTT":       func(body []byte) { device.Send(&paho.Publish{Topic: "devices/1", QoS: 1, Payload: body}) },
	} {
		var before float64
		for i := range warmUp + measured {
			if i == warmUp {
				before = admin.Metric(b, "go_memstats_alloc_bytes_total")
			}
			body := bytes.Repeat(fmt.Append(nil, protocol, i), size)[:size]
			publish(body)
			d := client.Get(t, ch, "scans")
			if !bytes.Equal(d.Body, body) {
				t.Fatalf("%s: message %d has changed", protocol, i)
			}
			must(t, d.Ack(false))
		}
		// A new buffer for each message would make it at least 1.
		perByte := (admin.Metric(b, "go_memstats_alloc_bytes_total") - before) / (measured * size)
		t.Logf("%s: %.2f", protocol, perByte)
		if before <= 0 || perByte > 0.9 {
			t.Errorf("%s: the broker allocates %.2f bytes for each byte of a body", protocol, perByte)
		}
	}
}
