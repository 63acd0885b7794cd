package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// shopDefinitions has the user app with the password "sesame", and keeps guest.
const shopDefinitions = `{"users": [{"name": "app", "password": "sesame", "tags": "", "limits": {"max-channels": 2}},
{"name": "guest", "password": "guest", "tags": "administrator"}],
"vhosts": [{"name": "shop"}],
"permissions": [{"user": "app", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
"parameters": [{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": {"max-connections": 2, "max-queues": 1}}],
"policies": [{"vhost": "/", "name": "dead", "pattern": "^jobs$", "definition": {"dead-letter-exchange": "", "dead-letter-routing-key": "dead"}}],
"queues": [{"vhost": "/", "name": "dead", "durable": true}]}`

func withDefinitions(t *testing.T, text string) []string {
	file := filepath.Join(t.TempDir(), "definitions.json")
	must(t, os.WriteFile(file, []byte("\ufeff"+text), 0o600))
	return []string{"--set", "definitions=" + file}
}

// Every node starts with the same file, and each step goes to another node than the one before.
func TestOperatorSetsPoliciesAndLimitsOnThreeNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	n := harness.StartCluster(t, harness.ClusterOptions{Args: withDefinitions(t, shopDefinitions), Env: harness.AnonymousLocal()}).Nodes
	admin.AwaitAPI(t, n[0], "queues/%2F/dead", `"name":"dead"`)

	t.Run("policies", func(t *testing.T) {
		conn := client.DialAMQP(t, n[1])
		ch := client.OpenChannel(t, conn)
		client.Declare(t, ch, "jobs", nil)
		client.CreateTopic(t, n[2], "events", 1)
		producer := client.Kafka(t, n[2])
		client.Produce(t, producer, &kgo.Record{Topic: "events", Value: []byte("1")}, &kgo.Record{Topic: "events", Value: []byte("2")})
		client.PublishConfirmed(t, conn, "jobs", "rejected", "old", "spared")
		must(t, client.Get(t, ch, "jobs").Reject(false))

		admin.LoginSays(t, n[0], "policy set short ^jobs|^events max-length=1,message-ttl=1 -operator", 0)
		admin.LoginSays(t, n[2], "policy explain jobs", 0, "max-length 1 operator policy short", `"dead" policy dead`)
		admin.LoginSays(t, n[1], "policy list -operator", 0, `{"max-length":1,"message-ttl":1}`)
		await(t, "the backlog to be cut", func() error { return client.ExpectText(fmt.Sprint(client.Ready(t, ch, "jobs")), "1") })
		if d := client.Get(t, ch, "jobs"); string(d.Body) != "spared" || d.Ack(false) != nil {
			t.Errorf("the queue has kept %q", d.Body)
		}
		client.Produce(t, producer, &kgo.Record{Topic: "jobs", Value: []byte("expired")})
		admin.AwaitAPI(t, n[0], "queues/%2F/dead", `"messages_ready":3`)
		if got := len(client.FetchAll(t, n[0], "events")); got != 2 {
			t.Errorf("the Kafka topic has %d records left", got)
		}
	})

	t.Run("limits", func(t *testing.T) {
		dial := func(b *harness.Broker) (*amqp.Connection, error) {
			return amqp.Dial("amqp://app:sesame@" + b.AMQP + "/shop")
		}
		first, err := dial(n[0])
		must(t, err)
		defer first.Close()
		second, err := dial(n[1])
		must(t, err)
		defer second.Close()
		if c, err := dial(n[2]); err == nil {
			t.Errorf("a third connection was opened, and closed with %v", c.Close())
		}
		if code := mqttLoginCode(t, n[2], "shop:app"); code != 0x97 {
			t.Errorf("MQTT got the reason code %#x", code)
		}
		kafka := client.Kafka(t, n[2], kgo.SASL(plain.Auth{User: "shop:app", Pass: "sesame"}.AsMechanism()))
		if err := kafka.Ping(t.Context()); err == nil {
			t.Error("a Kafka client was admitted")
		}
		kafka.Close()
		client.Declare(t, client.OpenChannel(t, first), "one", nil)
		ch := client.OpenChannel(t, second)
		_, err = first.Channel()
		expectRefusal(t, err, amqp.NotAllowed, "max-channels (2) of user 'app'")
		_, err = ch.QueueDeclare("two", true, false, false, false, nil)
		expectRefusal(t, err, amqp.PreconditionFailed, "queue limit in vhost 'shop' (1)")

		admin.LoginSays(t, n[0], "limit clear max-connections -vhost shop", 0)
		admin.LoginSays(t, n[1], "limit set max-connections 0 -of-user app", 0)
		admin.LoginSays(t, n[2], "limit list -of-user app", 0, "app 0 - 2")
		if code := mqttLoginCode(t, n[2], "shop:app"); code != 0x97 {
			t.Errorf("MQTT got the reason code %#x", code)
		}
	})
}

func expectRefusal(t *testing.T, err error, code int, reason string) {
	t.Helper()
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != code || !strings.Contains(e.Reason, reason) {
		t.Errorf("got %v, want %d with %q", err, code, reason)
	}
}

// mqttLoginCode returns the reason code of the CONNACK for a user with the password "sesame".
func mqttLoginCode(t *testing.T, b *harness.Broker, user string) byte {
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	ack, err := paho.NewClient(paho.ClientConfig{Conn: conn}).Connect(ctx, &paho.Connect{
		ClientID: "device", CleanStart: true, UsernameFlag: true, Username: user, PasswordFlag: true, Password: []byte("sesame"),
	})
	if ack == nil {
		t.Fatal(err)
	}
	return ack.ReasonCode
}

func TestDefinitionsAreLoadedAtTheStart(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Args: withDefinitions(t, shopDefinitions)})
	if code := mqttLoginCode(t, b, "shop:app"); code != 0 {
		t.Errorf("the first client got the reason code %#x", code)
	}
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs", nil)
	admin.LoginSays(t, b, "policy set other jobs max-length=7 -priority 1", 0)
	must(t, b.Kill())
	must(t, b.Start())
	admin.LoginSays(t, b, "policy explain jobs", 0, "max-length 7 policy other")
	admin.LoginSays(t, b, "policy clear other", 0)
	admin.LoginSays(t, b, "policy explain jobs", 0, "policy dead")

	_, err := harness.Launch(harness.Options{Alone: true, Args: withDefinitions(t, strings.Replace(shopDefinitions, "^jobs$", "(", 1))})
	if err == nil || !strings.Contains(err.Error(), "policies[0]: 'pattern'") {
		t.Errorf("a broker with a wrong file has started, or says %v", err)
	}
}
