package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

func TestAWriteRightOpensOneQueueAndSurvivesItsAdoption(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	for _, user := range []string{"ann", "bob"} {
		admin.LoginSays(t, b, "user add "+user+" -tags management", 0)
		admin.LoginSays(t, b, "permission set "+user+" ^x ^amq.topic$ ^x", 0)
	}
	admin.LoginSays(t, b, "permission allow-write ann orders", 0, "allowed ann to write to orders in vhost /")
	admin.LoginSays(t, b, "permission allow-write bob orders.*", 0)
	admin.LoginSays(t, b, "permission allow-write absent orders", 1, "there is no user 'absent'")
	admin.LoginSays(t, b, "permission list-write", 0, "ann / orders bob / orders.*")
	expect := func(when, user string, want error) {
		t.Helper()
		for protocol, err := range (rightsClient{t, b, user}).writes() {
			if !errors.Is(err, want) {
				t.Errorf("%s, %s writes by %s: %v", when, user, protocol, err)
			}
		}
	}
	guest := kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())
	client.Produce(t, client.Kafka(t, b, guest, kgo.AllowAutoTopicCreation()), &kgo.Record{Topic: "orders"})
	expect("before the adoption", "ann", nil)
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Declare(t, ch, "orders", amqp.Table{"x-max-length": 100})
	expect("after the adoption", "ann", nil)
	expect("with the right on another name", "bob", client.ErrNoRight)
	for protocol, err := range (rightsClient{t, b, "ann"}).reads() {
		if !errors.Is(err, client.ErrNoRight) {
			t.Errorf("the right lets ann read by %s: %v", protocol, err)
		}
	}

	admin.LoginSays(t, b, "permission clear-write ann orders", 0)
	admin.LoginSays(t, b, "permission clear-write ann orders", 1, "no write right on")
	expect("after clear-write", "ann", client.ErrNoRight)

	admin.LoginSays(t, b, "permission allow-write ann orders", 0)
	admin.LoginSays(t, b, "user delete ann", 0)
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	admin.LoginSays(t, b, "permission set ann ^x ^amq.topic$ ^x", 0)
	expect("as a new user of the name", "ann", client.ErrNoRight)

	admin.LoginSays(t, b, "permission allow-write guest orders", 0)
	admin.LoginSays(t, b, "permission clear-write guest orders", 0, "can still write")
}

func TestARefusalNamesTheMissingRight(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann", 0)
	adm := newProbedVhost(t, b, "site", false)
	admin.LoginSays(t, b, "permission set ann ^x ^(orders|amq.topic)$ ^x -vhost site", 0)
	ann := newProber(t, b, "site", "ann", "sesame")
	byAMQP := func(operation func(*amqp.Channel)) string {
		ann.amqp.Close()
		ann.dialAMQP()
		ch := client.OpenChannel(t, ann.amqp)
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		operation(ch)
		return (<-closed).Reason
	}
	expect := func(words string) {
		t.Helper()
		_, err10 := ann.amqp10.NewSender(t.Context(), "/queues/orders", nil)
		ack, _ := ann.mqtt.Publish(t.Context(), &paho.Publish{Topic: "orders/x", QoS: 1})
		for protocol, text := range map[string]string{
			"AMQP":     byAMQP(func(ch *amqp.Channel) { ch.Publish("", "orders", false, false, amqp.Publishing{}) }),
			"AMQP 1.0": fmt.Sprint(err10),
			"MQTT":     ack.Properties.ReasonString,
			"Kafka":    *ann.produce("orders", "").ErrorMessage,
		} {
			if !strings.Contains(text, words) || protocol != "Kafka" && !strings.Contains(text, "queue 'orders'") {
				t.Errorf("the refusal by %s lacks %q or the queue: %s", protocol, words, text)
			}
		}
		await(t, "the line of the log", func() error {
			ann.produce("orders", "") // the log leaves refusals out when they are many
			if !strings.Contains(b.Log(), words) {
				return fmt.Errorf("it lacks %q", words)
			}
			return nil
		})
	}
	expect("it needs 'polylog permission allow-write', or write on amq.default")
	aclStep("ann", "orders", kadm.OpWrite, kmsg.ACLPermissionTypeDeny).do(adm)
	admin.LoginSays(t, b, "permission allow-write ann orders -vhost site", 0, "a deny wins")
	expect("an ACL denies the right put")

	aclStep("ann", "orders", kadm.OpRead, kmsg.ACLPermissionTypeAllow).do(adm)
	if text := byAMQP(func(ch *amqp.Channel) { ch.Get("orders", false) }); !strings.HasSuffix(text, "it lacks the right take") {
		t.Errorf("a reader's get is refused with: %s", text)
	}
}
