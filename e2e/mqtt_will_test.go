package e2e

import (
	"fmt"
	"net"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// connectWithWill connects a client whose retained will is "offline".
func connectWithWill(t *testing.T, b *harness.Broker, topic string) {
	t.Helper()
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	_, err = paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(t.Context(), &paho.Connect{
		CleanStart: true, WillMessage: &paho.WillMessage{Topic: topic, Payload: []byte("offline"), QoS: 1, Retain: true},
	})
	must(t, err)
}

func TestWillsOfACrashComeBeforeTheFirstClient(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	const devices = 50
	for i := range devices {
		connectWithWill(t, b, fmt.Sprint("state/", i))
	}
	must(t, b.Kill())
	must(t, b.Start())
	dashboard := client.DialPaho(t, b, "state/#")
	for range devices {
		// In a cluster the leader publishes the wills while the nodes serve clients.
		if m := client.Arrival(t, dashboard.Messages); !m.Retain && len(b.All()) == 1 || string(m.Payload) != "offline" {
			t.Fatalf("%s is %q, and was not retained when the first client came", m.Topic, m.Payload)
		}
	}
}
