package server

import (
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// problem returns the broker's first problem of a kind, or the zero value.
func (b *broker) problem(kind string) stats.Problem {
	for _, p := range b.problems() {
		if p.Kind == kind {
			return p
		}
	}
	return stats.Problem{}
}

func TestStateNearItsLimitIsAProblem(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, nil)})
	const limit = 1 << 30
	for live, severity := range map[int64]string{limit / 2: "", limit / 16 * 15: "warning", 2 * limit: "error"} {
		seed.Await(t, "the problem's severity is "+strconv.Quote(severity), func() bool {
			b.store.Memory().Measure(live, limit) // the broker's own measurement may replace this one
			return b.problem("memory").Severity == severity
		})
	}
}

func TestMonitoringTellsOfProblemsAndGuardsNames(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"amqp.connections": "1", "amqp.handshake_timeout": "10m"})})
	if code, text := b.get("/metrics/per-object"); code != http.StatusForbidden {
		t.Errorf("a stranger gets %d: %s", code, text)
	}
	conn, err := net.Dial("tcp", b.Addresses()["amqp"])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	seed.Await(t, "the full listener is a problem", func() bool {
		_, text := b.get("/metrics")
		return strings.Contains(text, `polylog_problems{severity="warning"} 1`)
	})
	if all := b.problems(); len(all) != 1 || !strings.Contains(all[0].NextStep, "raise amqp.connections") {
		t.Errorf("the problems are %+v", all)
	}
}

func TestOperatorSeesEncryptedClientsAndACertificateThatExpires(t *testing.T) {
	t.Parallel()
	i := newIssuer(t)
	i.save("server")(i.IssueServer([]string{"127.0.0.1"}, time.Now().AddDate(0, 0, 3)))
	b := launch(t, Options{Config: configure(t, i.settings(nil))})
	c := paho.NewClient(paho.NewClientOptions().AddBroker("wss://" + b.Addresses()["websocket_tls"]).SetTLSConfig(i.trusting()))
	awaitToken(t, c.Connect())
	defer c.Disconnect(0)
	for path, want := range map[string]string{
		"connections?columns=protocol,ssl": `{"protocol":"Web MQTT 3-1-1","ssl":true}`, "overview": "A certificate in tls.cert expires in 3.0 days.",
	} {
		r, err := http.Get("http://guest:guest@" + b.Addresses()["http"] + "/api/" + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		if text, _ := io.ReadAll(r.Body); !strings.Contains(string(text), want) {
			t.Errorf("%s has no %s: %s", path, want, text)
		}
	}
}

func TestTheConnectionLimitRaisesRabbitMQsAlarm(t *testing.T) {
	b := launchConnected(t, settings{"limits.connections": "2"})
	before := b.figure("rabbitmq_alarms_file_descriptor_limit")
	b.dial("guest:guest")
	if after := b.figure("rabbitmq_alarms_file_descriptor_limit"); before != 0 || after != 1 {
		t.Errorf("the alarm is %v below the limit and %v at it", before, after)
	}
}
