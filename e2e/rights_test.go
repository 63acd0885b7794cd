package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// rightsClient acts on the queue "orders" as one user, whose password is "sesame".
type rightsClient struct {
	t    *testing.T
	b    *harness.Broker
	user string
}

func (c rightsClient) byAMQP(operation func(*amqp.Channel) error) error {
	conn, err := amqp.Dial(fmt.Sprintf("amqp://%s:sesame@%s/", c.user, c.b.AMQP))
	must(c.t, err)
	defer conn.Close()
	ch := client.OpenChannel(c.t, conn)
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	if operation(ch) == nil && ch.Qos(0, 0, false) == nil {
		return nil
	}
	if e := <-closed; e.Code != amqp.AccessRefused {
		return e
	}
	return client.ErrNoRight
}

func (c rightsClient) session10() *amqp10.Session {
	_, s, err := client.DialAMQP10(c.t, "amqp://"+c.b.AMQP, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain(c.user, "sesame")})
	must(c.t, err)
	return s
}

func (c rightsClient) byKafka(operation func(context.Context, *kgo.Client) error, opts ...kgo.Opt) error {
	kafka, err := client.NewKafka(c.b, append(opts, kgo.SASL(plain.Auth{User: c.user, Pass: "sesame"}.AsMechanism()))...)
	must(c.t, err)
	defer kafka.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if err = operation(ctx, kafka); errors.Is(err, kerr.TopicAuthorizationFailed) {
		return client.ErrNoRight
	}
	return err
}

func (c rightsClient) byHTTP(path, body string) error {
	res, err := http.Post(fmt.Sprintf("http://%s:sesame@%s/api/%s", c.user, c.b.HTTP, path), "application/json", strings.NewReader(body))
	must(c.t, err)
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusUnauthorized:
		return client.ErrNoRight
	}
	return errors.New(res.Status)
}

func (c rightsClient) publishByMQTT() error {
	conn, err := net.Dial("tcp", c.b.MQTT)
	must(c.t, err)
	defer conn.Close()
	device := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute})
	_, err = device.Connect(c.t.Context(), &paho.Connect{
		ClientID: c.user, CleanStart: true, Username: c.user, UsernameFlag: true, Password: []byte("sesame"), PasswordFlag: true,
	})
	must(c.t, err)
	answer, err := device.Publish(c.t.Context(), &paho.Publish{Topic: "orders/new", QoS: 1})
	if answer != nil && answer.ReasonCode == 0x87 {
		return client.ErrNoRight
	}
	return err
}

func (c rightsClient) writes() map[string]error {
	return map[string]error{
		"AMQP": c.byAMQP(func(ch *amqp.Channel) error { return ch.Publish("", "orders", false, false, amqp.Publishing{}) }),
		"Kafka": c.byKafka(func(ctx context.Context, client *kgo.Client) error {
			return client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr()
		}),
		"MQTT":     c.publishByMQTT(),
		"AMQP 1.0": client.SendAMQP10(c.t.Context(), c.session10(), "/queues/orders", nil),
		"HTTP":     c.byHTTP("exchanges/%2F/amq.default/publish", `{"routing_key":"orders","properties":{},"payload":"","payload_encoding":"string"}`),
	}
}

func (c rightsClient) reads() map[string]error {
	return map[string]error{
		"AMQP": c.byAMQP(func(ch *amqp.Channel) error { _, _, err := ch.Get("orders", false); return err }),
		"Kafka": c.byKafka(func(ctx context.Context, client *kgo.Client) error { return client.PollRecords(ctx, 1).Err() },
			kgo.ConsumeTopics("orders")),
		"AMQP 1.0": attach10(c.t.Context(), c.session10(), "/queues/orders"),
		"HTTP":     c.byHTTP("queues/%2F/orders/get", `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`),
	}
}

func TestWhatOneProtocolRefusesAllRefuse(t *testing.T) {
	t.Parallel()
	harness.SimulateCluster(t)
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", "first")
	users := []struct {
		name, permission string
		denied           kadm.ACLOperation
		writes, reads    bool
	}{
		{"stranger", "^x ^(x|amq.topic)$ ^x", 0, false, false},
		{"writer", "^x ^amq ^x", 0, true, false},
		{"reader", "^x ^(orders|amq.topic)$ ^orders$", 0, false, true},
		{"muted", ".* .* .*", kadm.OpWrite, false, true},
		{"blinded", ".* .* .*", kadm.OpRead, true, false},
	}
	adm := kadm.NewClient(client.Kafka(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	for _, u := range users {
		admin.LoginSays(t, b, "user add "+u.name+" -tags management", 0)
		admin.LoginSays(t, b, "permission set "+u.name+" "+u.permission, 0)
		if u.denied != 0 {
			created, err := adm.CreateACLs(t.Context(),
				kadm.NewACLs().Deny("User:"+u.name).Topics("orders").Operations(u.denied).ResourcePatternType(kadm.ACLPatternLiteral))
			must(t, err)
			must(t, created[0].Err)
		}
	}
	must(t, b.Restart()) // the table is then read from the disk

	for _, u := range users {
		c := rightsClient{t, b, u.name}
		check := func(action string, allowed bool, results map[string]error) {
			for protocol, err := range results {
				if allowed && err != nil || !allowed && !errors.Is(err, client.ErrNoRight) {
					t.Errorf("%s %s by %s: %v; allowed: %v", u.name, action, protocol, err, allowed)
				}
			}
		}
		check("writes", u.writes, c.writes())
		check("reads", u.reads, c.reads())
	}
	if n := client.Ready(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders"); n != 1+2*5 {
		t.Errorf("the queue has %d messages, want the first and five of each writer", n)
	}
}

func TestADeviceDoesNotOpenAKafkaTopicByComingFirst(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	admin.LoginSays(t, b, "user add device", 0)
	admin.LoginSays(t, b, "permission set device ^orders$ ^amq.topic$ ^amq.topic$", 0)
	device := rightsClient{t, b, "device"}
	must(t, device.publishByMQTT())
	client.CreateTopic(t, b, "orders", 2)
	if err := device.publishByMQTT(); !errors.Is(err, client.ErrNoRight) {
		t.Errorf("the device publishes to the application's topic: %v", err)
	}
}

func TestCreatingATopicGivesNoRightOnWhatDevicesHavePublished(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	adm := kadm.NewClient(client.Kafka(t, b, kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())))
	for _, command := range []string{
		"user add device", "permission set device ^orders$ ^amq.topic$ ^amq.topic$", "user add creator",
		"user add limited", "permission set limited .* .* .*", "permission set-topic limited amq.topic ^own ^own",
		"user add tuner", "permission set tuner .* .* .*", "permission set-topic tuner amq.topic ^own ^own",
	} {
		admin.LoginSays(t, b, command, 0)
	}
	for user, operations := range map[string][]kadm.ACLOperation{
		"creator": {kadm.OpCreate}, "tuner": {kadm.OpCreate, kadm.OpAlter, kadm.OpAlterConfigs},
	} {
		acls := kadm.NewACLs().Allow("User:" + user).Topics("orders").Operations(operations...)
		_, err := adm.CreateACLs(t.Context(), acls.ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
	}
	device := rightsClient{t, b, "device"}
	must(t, device.publishByMQTT())
	for _, user := range []string{"creator", "limited", "tuner"} {
		c := rightsClient{t, b, user}
		for _, create := range []func(*kadm.Client, context.Context, int32, int16, map[string]*string, ...string) (kadm.CreateTopicResponses, error){
			(*kadm.Client).ValidateCreateTopics, (*kadm.Client).CreateTopics,
		} {
			err := c.byKafka(func(ctx context.Context, client *kgo.Client) error {
				res, err := create(kadm.NewClient(client), ctx, 1, 1, nil, "orders")
				return errors.Join(err, res.Error())
			})
			if !errors.Is(err, client.ErrNoRight) {
				t.Errorf("%s creates the devices' topic: %v", user, err)
			}
		}
	}
	err := rightsClient{t, b, "tuner"}.byAMQP(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
		return err
	})
	if !errors.Is(err, client.ErrNoRight) {
		t.Errorf("a queue adopts records that its user may not read: %v", err)
	}
	must(t, device.publishByMQTT())
}

// An operator must be able to shut out the client that has filled the disks.
func TestRightsChangeWhileTheDisksAreFull(t *testing.T) {
	t.Parallel()
	w := traffic.StartBacklog(t)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, w.Nodes[0])), "orders", nil)
	for _, b := range w.Nodes {
		traffic.OccupyExactly(t, b, traffic.BacklogDisk*3/4)
	}
	admin.AwaitMetric(t, "polylog_log_disk_full", 1, w.Nodes...)

	admin.LoginSays(t, w.Nodes[0], "user add app", 0)
	admin.LoginSays(t, w.Nodes[1], "permission set app ^x ^x ^orders$", 0)
	app := rightsClient{t, w.Nodes[2], "app"}
	get := func(ch *amqp.Channel) error { _, _, err := ch.Get("orders", false); return err }
	must(t, app.byAMQP(get))
	admin.LoginSays(t, w.Nodes[2], "permission set app ^x ^x ^x", 0)
	if err := app.byAMQP(get); !errors.Is(err, client.ErrNoRight) {
		t.Errorf("a get after the right was taken away: %v", err)
	}
}
