package server

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// launchConnected starts a broker with some settings, and connects to it by AMQP.
func launchConnected(t *testing.T, s settings) *strictBroker {
	t.Parallel()
	b := &strictBroker{registryBroker: registryBroker{launch(t, Options{Config: configure(t, s)})}}
	b.conn = b.dial("guest:guest")
	return b
}

func (b *strictBroker) dial(login string) *amqp091.Connection {
	conn, err := amqp091.Dial("amqp://" + login + "@" + b.Addresses()["amqp"])
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	return conn
}

// connectMQTT is mqtt5 with the caller's own session and properties.
func (b *strictBroker) connectMQTT(connect *paho.Connect, filter string) *paho.Client {
	conn, err := net.Dial("tcp", b.Addresses()["mqtt"])
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	c := paho.NewClient(paho.ClientConfig{Conn: conn, PacketTimeout: patience})
	_, err = c.Connect(b.t.Context(), connect)
	if b.must(err); filter != "" {
		_, err = c.Subscribe(b.t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
		b.must(err)
	}
	return c
}

func (b *strictBroker) publishMQTT(name string, payloads ...string) {
	c := b.connectMQTT(&paho.Connect{CleanStart: true}, "")
	for _, payload := range payloads {
		_, err := c.Publish(b.t.Context(), &paho.Publish{Topic: name, QoS: 1, Payload: []byte(payload)})
		b.must(err)
	}
}

// alter changes a setting of a topic as a Kafka client does. A nil value resets it.
func (b *strictBroker) alter(name, setting string, value *string) {
	change := kadm.AlterConfig{Op: kadm.SetConfig, Name: setting, Value: value}
	if value == nil {
		change.Op = kadm.DeleteConfig
	}
	answers, err := kadm.NewClient(b.kafka()).AlterTopicConfigs(b.t.Context(), []kadm.AlterConfig{change}, name)
	b.must(err)
	b.must(answers[0].Err)
}

// look runs the loops that find problems, ahead of their time.
func (b *broker) look() {
	b.survey(b.t.Context())
	b.collectIncidents(b.t.Context())
}

// awaitProblem waits for a problem with some words, and for its series in the metrics.
func (b *broker) awaitProblem(kind, words string) {
	b.t.Helper()
	last := ""
	defer func() {
		if b.t.Failed() {
			b.t.Logf("the problem %s says %q", kind, last)
		}
	}()
	seed.Await(b.t, "the problem "+kind+" says "+words, func() bool {
		b.look()
		last = b.problem(kind).Problem
		return strings.Contains(last, words) && b.figure(`polylog_problems_by_kind{kind="`+kind+`"}`) > 0
	})
	if problem.Find(kind).Says == "" {
		b.t.Errorf("the table lacks the kind %s", kind)
	}
}

func (b *broker) awaitNoProblems() {
	b.t.Helper()
	seed.Await(b.t, "there is no problem", func() bool {
		b.look()
		return len(b.problems()) == 0
	})
}

func TestBrokerInOrdinaryUseHasNoProblem(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.manage("PUT", "policies/%2F/ttl", `{"pattern":".*","definition":{"message-ttl":600000}}`)
	b.manage("PUT", "policies/%2F/ha", `{"pattern":"^q","priority":1,"definition":{"ha-mode":"all"}}`)
	b.declare("quorum", amqp091.Table{"x-queue-type": "quorum"})
	b.declare("stream", amqp091.Table{"x-queue-type": "stream"})
	b.connectMQTT(&paho.Connect{CleanStart: true}, "sensors/#")
	b.publishMQTT("sensors/cellar", "11")
	b.confirmed("amq.topic", "sensors.cellar", text("12"))
	b.confirmed("", "strict", text(fitting))
	b.must(b.produce(&kgo.Record{Topic: "stream"}))
	if b.look(); len(b.problems()) > 0 || b.figure(`polylog_problems_by_kind{kind="missed"}`) != 0 {
		t.Errorf("the problems are %+v", b.problems())
	}
}

func TestSettingsThatWeakenAGuaranteeAreProblems(t *testing.T) {
	t.Parallel()
	const users, everywhere, elsewhere = "[{name: ann, password: ann}]", "0.0.0.0:0", "kafka.invalid:9092"
	for _, c := range []struct {
		set         settings
		kind, words string // no kind: the operator has chosen
	}{
		{settings{"sync.policy": "interval"}, "sync", "sync.policy is interval"},
		{settings{"kafka.producer_retention": "1m"}, "producer-retention", "is 1m"},
		{settings{"kafka.listen": everywhere}, "kafka-open", "without authentication"},
		{settings{"kafka.listen": everywhere, "users": users}, "", ""},
		{settings{"kafka.advertise": elsewhere, "users": users}, "", ""},
		{settings{"kafka.listen": everywhere, "users": users, "kafka.anonymous": "all"}, "", ""},
		{settings{"kafka.listen": everywhere, "users": users, "kafka.anonymous": "local"}, "", ""},
		{settings{"kafka.advertise": elsewhere}, "proxy", "connect through " + elsewhere},
		{settings{"kafka.advertise": elsewhere, "kafka.anonymous": "none"}, "", ""},
		{settings{"kafka.advertise": elsewhere, "proxy.from": "127.0.0.2"}, "", ""},
		{settings{"kafka.advertise": "localhost:9092"}, "", ""},
	} {
		t.Run(fmt.Sprint(c.set), func(t *testing.T) {
			t.Parallel()
			b := launch(t, Options{Config: configure(t, c.set)})
			if c.kind == "" {
				if all, lines := b.problems(), b.logs.FilterFieldKey("problem").All(); len(all)+len(lines) > 0 {
					t.Errorf("the problems are %+v, and the log has %v", all, lines)
				}
				return
			}
			if !problem.Find(c.kind).IsLogged && b.logs.FilterMessageSnippet(c.words).Len() != 1 {
				t.Error("the start has not warned")
			}
			if b.awaitProblem(c.kind, c.words); b.logs.FilterMessageSnippet(c.words).Len() > 1 {
				t.Error("the warning is repeated")
			}
		})
	}
}

func TestExternalNATSAndMixedReleasesAreProblems(t *testing.T) {
	t.Parallel()
	l := &problemList{}
	findMixedReleases(l, []cluster.Member{{Name: "n1", Version: "0.5.0"}, {Name: "n2", Version: "0.5.0"}})
	findWeakSettings(l, configure(t, nil))
	findWeakSettings(l, configure(t, settings{"node": "n1", "cluster.nats": "nats://127.0.0.1:1"}))
	findMixedReleases(l, []cluster.Member{{Name: "n3", Version: "0.5.0"}, {Name: "n2", Version: "0.4.0"}, {Name: "n1", Version: "0.5.0"}})
	if len(l.all) != 2 || l.all[0].Kind != "nats-sync" || !strings.Contains(l.all[1].Problem, "(0.4.0 on n2; 0.5.0 on n1, n3)") {
		t.Errorf("the problems are %+v", l.all)
	}
}

func TestTheCAOfTheNodesIsAProblemUntilItIsAccepted(t *testing.T) {
	t.Parallel()
	c := configure(t, nil)
	c.Cluster.Listen = "127.0.0.1:0"
	shown, accepted := &problemList{}, &problemList{accepted: []string{"node-ca"}}
	findWeakSettings(shown, c) // a derived certificate is no problem
	c.Cluster.TLS.CA = "ca.pem"
	findWeakSettings(shown, c)
	findWeakSettings(accepted, c)
	if len(shown.all) != 1 || shown.all[0].Kind != "node-ca" || len(accepted.all) > 0 {
		t.Errorf("the problems are %+v, and then %+v", shown.all, accepted.all)
	}
}

func TestAcceptedProblemIsNeitherShownNorAlerted(t *testing.T) {
	b := launchConnected(t, settings{"sync.policy": "os", "kafka.producer_retention": "1m", "problems.accept": "producer-retention"})
	overview := b.manage("GET", "overview", "")
	if strings.Contains(overview, "producer-retention") || b.figure(`polylog_problems_by_kind{kind="producer-retention"}`) != 0 {
		t.Errorf("the accepted problem is there: %s", overview)
	}
	if !strings.Contains(overview, `add sync to problems.accept.","manual":"docs/start/concepts.md#durability-publisher-confirms-and-fsync"`) {
		t.Errorf("the other problem lacks its step or its page: %s", overview)
	}
	for kind, want := range map[string]string{"damage": "not a kind of problem that can be accepted", "mised": `did you mean "missed"?`} {
		_, err := config.Load("", nil, []config.Override{{Key: "problems.accept", Value: kind, From: "test"}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("accepting %s gives %v", kind, err)
		}
	}
}

func TestGuestThroughAProxyIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.manage("PUT", "users/ann", `{"password":"ann","tags":"administrator"}`)
	relay := func(login string) {
		r, err := http.NewRequest("GET", "http://"+login+"@"+b.Addresses()["http"]+"/api/whoami", nil)
		b.must(err)
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		answer, err := ownClient.Do(r)
		b.must(err)
		answer.Body.Close()
	}
	relay("ann:ann")
	relay("guest:wrong")
	b.awaitNoProblems()
	relay("guest:guest")
	b.awaitProblem("proxy", `the loopback-only user "guest"`)
}

func TestLocalLoginBesideOpenDefaultsIsToldOf(t *testing.T) {
	t.Parallel()
	const ann = "[{name: ann, password: ann}]"
	for _, c := range []struct {
		set  settings
		ways string // empty: the operator has chosen
	}{
		{nil, "can log in as guest."},
		{settings{"users": ann}, ""},
		{settings{"mqtt.anonymous": "local", "kafka.anonymous": "none"}, "can log in as guest."},
		{settings{"users": ann, "mqtt.anonymous": "none"}, "can use Kafka without authentication."},
		{settings{"users": ann, "mqtt.anonymous": "local", "kafka.anonymous": "local"}, ""},
		{settings{"proxy.from": "127.0.0.2"}, ""},
	} {
		t.Run(fmt.Sprint(c.set), func(t *testing.T) {
			t.Parallel()
			b := &strictBroker{registryBroker: registryBroker{launch(t, Options{Config: configure(t, c.set)})}}
			if c.set["users"] == "" {
				b.manage("PUT", "users/ann", `{"password":"ann","tags":""}`)
				b.manage("PUT", "permissions/%2F/ann", `{"configure":".*","write":".*","read":".*"}`)
				b.dial("guest:guest")
			} else if c.ways != "" {
				_, err := b.views.logins.Table().SetPermission(t.Context(), "test", access.Permission{User: "anonymous", Vhost: "/", Read: ".*"})
				b.must(err)
			}
			b.awaitNoProblems()
			b.dial("ann:ann")
			if c.ways != "" && c.set["users"] != "" {
				b.awaitProblem("local-login", c.ways)
				return
			}
			b.look()
			if b.look(); len(b.problems()) > 0 {
				t.Errorf("the problems are %+v", b.problems())
			}
			warnings := b.logs.FilterMessageSnippet("connects from this machine").FilterMessageSnippet(c.ways).Len()
			if warnings != min(len(c.ways), 1) {
				t.Errorf("the log has %d warnings", warnings)
			}
		})
	}
}

func TestNamesThatDevicesTookFirstAreProblemsOnceThereAreUsers(t *testing.T) {
	b := launchConnected(t, settings{"kafka.anonymous": "local"})
	for _, name := range []string{"early", "orders", "commands"} {
		b.publishMQTT(name+"/x", "1", "2")
	}
	b.declare("early", nil)
	b.must(b.produce(&kgo.Record{Topic: "commands"}))
	b.awaitNoProblems()
	b.manage("PUT", "users/ann", `{"password":"ann","tags":""}`)
	b.awaitProblem("device-topic", `"commands" in vhost "/" was created for MQTT`)
	b.alter("commands", topic.ConfigMQTT, new("true"))
	b.awaitNoProblems()
	b.declare("orders", nil)
	b.awaitProblem("device-messages", `"orders" in vhost "/" was declared, it adopted 2 messages`)
}

func TestMetricsAndOverviewTellTheBrokersTime(t *testing.T) {
	b := launchConnected(t, nil)
	before := time.Now()
	var overview struct{ Polylog struct{ Time int64 } }
	b.must(json.Unmarshal([]byte(b.manage("GET", "overview", "")), &overview))
	for _, reported := range []int64{overview.Polylog.Time / 1000, int64(b.figure("polylog_time_seconds"))} {
		if reported < before.Unix() || reported > time.Now().Unix() {
			t.Errorf("the time is %d, want %d or a little more", reported, before.Unix())
		}
	}
}

func TestConnectionOlderThanItsPasswordIsAProblem(t *testing.T) {
	b := launchConnected(t, settings{"problems.accept": "local-login"})
	b.manage("PUT", "users/ann", `{"password":"old","tags":""}`)
	b.manage("PUT", "permissions/%2F/ann", `{"configure":".*","write":".*","read":".*"}`)
	old := b.dial("ann:old")
	opened := time.Now().UnixMilli()
	seed.Await(t, "a millisecond has passed", func() bool { return time.Now().UnixMilli() > opened+1 })
	ann, _ := b.views.logins.Table().User("ann")
	b.manage("PUT", "users/ann", `{"password_hash":"`+ann.Hash+`","tags":"management"}`)
	b.awaitNoProblems()
	b.manage("PUT", "users/ann", `{"password":"new","tags":""}`)
	b.dial("ann:new")
	b.awaitProblem("old-password", `"ann" has a new password, and still has 1 connection from`)
	old.Close()
	b.awaitNoProblems()
}

func TestPolicyThatAQueueSkipsIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	const limited = `{"pattern":"^jobs","priority":1,"apply-to":"%s","definition":{"max-length":9,"delivery-limit":3}}`
	b.manage("PUT", "policies/%2F/limited", fmt.Sprintf(limited, "queues"))
	for _, name := range []string{"jobs.a", "jobs.b", "other"} {
		b.declare(name, nil)
	}
	b.awaitProblem("policy-skipped", `"limited" of vhost "/" has no effect on 2 matching queues, such as "jobs.a", whose type lacks the key delivery-limit`)
	b.manage("PUT", "policies/%2F/higher", `{"pattern":"^jobs.a","priority":2,"definition":{"max-length":9}}`)
	b.awaitProblem("policy-skipped", `1 matching queue, such as "jobs.b"`)
	b.manage("PUT", "policies/%2F/limited", fmt.Sprintf(limited, "quorum_queues"))
	b.awaitNoProblems()
}

func TestWaysAroundASchemaAreProblems(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.declare("strict-invalid", amqp091.Table{"x-schema-validation": "id"})
	b.awaitProblem("schema-target", `its target "strict-invalid" has a schema itself`)
	b.alter("strict-invalid", topic.ConfigSchemaValidation, nil)
	b.awaitProblem("schema-ignored", `"strict-invalid" in vhost "/" was declared with x-schema-validation`)
	b.alter("strict-invalid", topic.ConfigSchemaValidation, new("none"))
	b.confirmed("amq.topic", "strict.cellar", text("without a subscriber"))
	b.awaitNoProblems()
	b.alter("strict", topic.ConfigMQTT, new("true"))
	b.connectMQTT(&paho.Connect{CleanStart: true}, "strict/#")
	b.confirmed("amq.topic", "strict.cellar", text(misfit("exchange")))
	b.awaitProblem("schema-bypassed", `subscribers of "strict" in vhost "/" were sent 1 message through`)
}

func TestRulesThatTheBrokerDoesNotRunAreAProblem(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	register := func(subject, rules string) {
		b.manage("POST", "schemas/subjects/"+subject+"/versions", `{"schemaType":"JSON","ruleSet":`+rules+
			`,"schema":"{\"type\":\"object\",\"properties\":{\"n\":{\"type\":\"number\"}}}"}`)
	}
	const positive = `{"name":"positive","kind":"CONDITION","type":"CEL","mode":"WRITE","expr":"message.n > 0"`
	register("strict-value", `{"domainRules":[`+positive+`}]}`)
	b.awaitProblem("schema-rules", `"strict" in vhost "/" accepts messages that violate its schema's ruleSet, such as the rule "positive"`)
	register("unchecked-value", `{"domainRules":[`+positive+`}]}`)
	b.declare("unchecked", nil)
	register("strict-value", `{"domainRules":[`+positive+`,"disabled":true},{"name":"r","mode":"READ"}],"migrationRules":[{"name":"m"}]}`)
	b.awaitNoProblems()
}

func TestPinToADeletedVersionIsAProblem(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.alter("strict", topic.ConfigSchemaVersion, new("1"))
	b.manage("DELETE", "schemas/subjects/strict-value/versions/1", "")
	b.awaitProblem("schema-version", `"strict" in vhost "/" is pinned to version 1 of the subject "strict-value"`)
	b.alter("strict", topic.ConfigSchemaVersion, new("latest"))
	b.awaitNoProblems()
}

func TestReaderThatMissesAcknowledgedMessagesIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("orders", nil)
	for range 3 {
		b.confirmed("", "orders", text("order"))
	}
	reader, ch := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(1)}}), b.channel()
	_, _, err := ch.Get("orders", false)
	b.must(err)
	second, _, err := ch.Get("orders", false)
	b.must(err)
	b.must(second.Ack(false))
	b.must(ch.Qos(1, 0, false)) // its reply follows the acknowledgement
	b.must(b.kafka(reader).PollFetches(t.Context()).Err())
	b.awaitProblem("missed", `missed 1 message of the queue "orders"`)
}

func TestWhatWorkersSettledBeforeAMoveIsNoMiss(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("orders", nil)
	ch := b.channel()
	for i := range 3 {
		b.confirmed("", "orders", text("order"))
		d, _, err := ch.Get("orders", false)
		if b.must(err); i == 1 {
			b.must(d.Ack(false))
		}
	}
	b.must(ch.Close())
	b.manage("POST", "polylog/topics/%2F/orders/move?to-group=billing", "")
	member := b.kafka(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	for read := 0; read < 2; {
		fetches := member.PollFetches(t.Context())
		b.must(fetches.Err())
		read += fetches.NumRecords()
	}
	if b.look(); len(b.problems()) > 0 {
		t.Errorf("the problems are %+v", b.problems())
	}
}

func TestAReaderOfAMovedQueueMissesWhatLiesBeforeTheFirstRecord(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("orders", nil)
	for range 4 {
		b.confirmed("", "orders", text("order"))
	}
	for range 3 {
		_, _, err := b.channel().Get("orders", true)
		b.must(err)
	}
	b.manage("POST", "polylog/topics/%2F/orders/move?to-group=billing", "")
	reader := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(1)}})
	b.must(b.kafka(reader).PollFetches(t.Context()).Err())
	b.awaitProblem("overtaken", `Lagging readers have missed 2 records of "orders"`)
}

func TestSubscriberBeyondItsBacklogIsAProblem(t *testing.T) {
	b := launchConnected(t, settings{"mqtt.backlog_records": "2"})
	device := &paho.Connect{ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(600))}}
	b.publishMQTT("sensors/cellar", "before")
	b.must(b.connectMQTT(device, "sensors/#").Disconnect(&paho.Disconnect{}))
	seed.Await(t, "the clients are offline", func() bool { return b.figure("polylog_mqtt_subscriptions") == 0 })
	b.publishMQTT("sensors/cellar", "1", "2", "3", "4", "5")
	b.connectMQTT(device, "")
	b.awaitProblem("slow-subscriber", `skipped 3 records of "sensors" in vhost "/". One affected reader is client "device"`)
}

func TestReaderThatTheStartOfTheLogOvertakesIsAProblem(t *testing.T) {
	t.Parallel()
	device := paho.Connect{ClientID: "device", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(600))}}
	for reader, read := range map[string]func(b *strictBroker){
		`client "device"`: func(b *strictBroker) { b.connectMQTT(&device, "") },
		"the Kafka consumer": func(b *strictBroker) {
			at := map[string]map[int32]kgo.Offset{"sensors": {0: kgo.NewOffset().At(1)}}
			b.must(b.kafka(kgo.ConsumePartitions(at)).PollFetches(b.t.Context()).Err())
		},
	} {
		t.Run(reader, func(t *testing.T) {
			b := launchConnected(t, nil)
			b.publishMQTT("sensors/cellar", "before")
			b.must(b.connectMQTT(&device, "sensors/#").Disconnect(&paho.Disconnect{}))
			seed.Await(t, "the clients are offline", func() bool { return b.figure("polylog_mqtt_subscriptions") == 0 })
			b.publishMQTT("sensors/cellar", "1", "2", "3")
			sensors, err := b.views.topics.Find("/", "sensors")
			b.must(err)
			b.must(b.views.topics.Truncate(t.Context(), sensors, sensors.Shards[0], 3)) // as retention does
			b.awaitNoProblems()
			read(b)
			b.awaitProblem("overtaken", `Lagging readers have missed 2 records of "sensors" in vhost "/". One affected reader is `+reader)
		})
	}
}

func TestWhatAnOfflineSessionMissesInAnAbandonedTopicIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	leave := func(client string) {
		connect := paho.Connect{ClientID: client, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(600))}}
		b.must(b.connectMQTT(&connect, "sensors/#").Disconnect(&paho.Disconnect{}))
		seed.Await(t, "the clients are offline", func() bool { return b.figure("polylog_mqtt_subscriptions") == 0 })
	}
	leave("early")
	b.publishMQTT("sensors/cellar", "1", "2", "3")
	leave("late")
	brief := topic.Defaults{Retention: time.Millisecond, RetentionBytes: -1}
	seed.Await(t, "the topic is deleted", func() bool {
		b.must(b.views.topics.SweepRetention(t.Context(), brief))
		b.must(b.views.queues.RemoveAbandoned(t.Context(), brief, b.views.groups.Readers))
		_, err := b.views.topics.Find("/", "sensors")
		return err != nil
	})
	b.awaitProblem("overtaken", `Lagging readers have missed 3 records of "sensors" in vhost "/". One affected reader is client "early"`)
}

func TestMessageOverAClientsPacketSizeIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.connectMQTT(&paho.Connect{ClientID: "tiny", Properties: &paho.ConnectProperties{MaximumPacketSize: new(uint32(200))}}, "updates/#")
	b.publishMQTT("updates/all", "small", strings.Repeat("x", 200))
	b.awaitProblem("packet-size", `"tiny" in vhost "/" did not get 1 message above`)
}

func TestSubscriptionThatLosesItsRightIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.manage("PUT", "users/ann", `{"password":"ann","tags":""}`)
	b.manage("PUT", "permissions/%2F/ann", `{"configure":".*","write":".*","read":".*"}`)
	b.connectMQTT(&paho.Connect{ClientID: "device", Username: "ann", UsernameFlag: true, Password: []byte("ann"), PasswordFlag: true}, "sensors/#")
	b.manage("PUT", "topic-permissions/%2F/ann", `{"exchange":"amq.topic","write":".*","read":"^other"}`)
	b.awaitProblem("suspended", `"device" in vhost "/" had 1 subscription suspended`)
}

func TestShareGroupThatGivesUpIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("jobs", amqp091.Table{"x-queue-type": "stream"})
	worker := b.kafka(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(50*time.Millisecond))
	go func() {
		for t.Context().Err() == nil {
			worker.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckRelease) })
		}
	}()
	seed.Await(t, "a record is given up", func() bool {
		b.confirmed("", "jobs", text("poison")) // the group begins at the end
		return b.figure("polylog_queue_over_limit_total") > 0
	})
	b.awaitProblem("share-gave-up", `The share group "workers" has discarded`)
}

func TestParkedLettersAreAProblemAndOutlastAClientsPurge(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("jobs", amqp091.Table{
		"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-exchange": "missing", "x-dead-letter-strategy": "at-least-once",
	})
	ch := b.channel()
	_, err := ch.QueuePurge("jobs", false)
	b.must(err)
	b.awaitNoProblems()
	b.confirmed("", "jobs", text("job"))
	job, _, err := ch.Get("jobs", false)
	b.must(err)
	b.must(job.Reject(false))
	b.awaitProblem("parked", `"jobs" in vhost "/" holds 1 dead letter that`)
	_, err = ch.QueuePurge("jobs", false)
	b.must(err)
	b.awaitAnswer("POST", "polylog/topics/%2F/jobs/purge", `"parked":1`)
	seed.Await(t, "nothing is parked", func() bool { b.look(); return b.problem("parked").Kind == "" })
}

func TestUndeliveredMessagesAreAProblem(t *testing.T) {
	t.Parallel()
	for kind, words := range map[string]string{"undelivered": `could not deliver 1 message in vhost "/",`, "lost": "lost 1 undelivered message,"} {
		t.Run(kind, func(t *testing.T) {
			b := launchConnected(t, nil)
			if kind == "lost" {
				_, err := b.views.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: topic.UndeliveredName, Partitions: 1, Internal: true})
				b.must(err)
			}
			b.declare("jobs", amqp091.Table{"x-dead-letter-exchange": "missing", "x-message-ttl": 0})
			b.confirmed("", "jobs", text("job"))
			b.awaitProblem(kind, words)
			if b.look(); len(b.problems()) != 1 || !strings.Contains(b.problem(kind).Problem, words) {
				t.Errorf("the problems are %+v", b.problems())
			}
			if kind == "undelivered" {
				_, err := b.views.queues.Purge(t.Context(), "/", topic.UndeliveredName, "")
				b.must(err)
				seed.Await(t, "the problem is over", func() bool { b.look(); return b.problem(kind).Kind == "" })
			}
		})
	}
}

func TestAdoptedRecordsThatStayUnsortedAreAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.connectMQTT(&paho.Connect{CleanStart: true}, "jobs")
	urgent := &paho.PublishProperties{User: paho.UserProperties{{Key: "x-priority", Value: "2"}}}
	_, err := b.connectMQTT(&paho.Connect{CleanStart: true}, "").Publish(t.Context(), &paho.Publish{Topic: "jobs", QoS: 1, Properties: urgent})
	b.must(err)
	b.declare("jobs", amqp091.Table{"x-max-priority": 2})
	b.awaitProblem("unsorted", "has had readers")
}

func TestIDsThatAreForgottenEarlyAreAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("jobs", amqp091.Table{"x-message-deduplication": true, "x-cache-size": 2, "x-cache-ttl": 600_000})
	for i := range 3 {
		b.confirmed("", "jobs", amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": strconv.Itoa(i)}})
	}
	_, err := b.views.queues.NewIDSweeper().Round(t.Context())
	b.must(err)
	b.awaitProblem("ids-forgotten", `"jobs" in vhost "/" has evicted`)
}

func TestIncidentsAreBoundedAndEnd(t *testing.T) {
	t.Parallel()
	var r recentIncidents
	began := time.Now()
	after := func(passed, clockAhead time.Duration, taken ...topic.Incident) (said []string) {
		r.collect(taken, began.Add(passed), began.Add(passed+clockAhead))
		l := &problemList{}
		r.report(l)
		for _, p := range l.abridged() {
			said = append(said, p.Problem)
		}
		return said
	}
	var many []topic.Incident
	for i := range 2 * topic.IncidentsMax {
		many = append(many, topic.Incident{Kind: topic.IncidentPacketSize, Name: strconv.Itoa(i), Count: 1})
	}
	said := after(0, 0, many...)
	if len(said) != shownOfAKind || !strings.HasSuffix(said[shownOfAKind-1], "are not shown.") || len(r.byKind[topic.IncidentPacketSize]) != topic.IncidentsMax {
		t.Errorf("many incidents give %q", said)
	}
	after(incidentLife/2, time.Second, many[0])
	if said := after(incidentLife, 0); len(said) != 1 || !strings.Contains(said[0], "2 messages") {
		t.Errorf("the incident that was repeated gives %q", said)
	}
	if said := after(2*incidentLife, -time.Hour); len(said) != 1 || !strings.Contains(said[0], "has jumped back by 1h,") {
		t.Errorf("a clock that is put back gives %q", said)
	}
	if said := after(3*incidentLife, -time.Hour); said != nil {
		t.Errorf("in the end there is %q", said)
	}
}

func TestAShareGroupWithoutItsDeadLetterTopicIsAProblem(t *testing.T) {
	b := launchConnected(t, nil)
	b.declare("jobs", amqp091.Table{"x-queue-type": "stream"})
	worker := b.kafka(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(50*time.Millisecond))
	var settings []kmsg.IncrementalAlterConfigsRequestResourceConfig
	for name, value := range map[string]string{"errors.deadletterqueue.topic.name": "dlq.jobs", "share.auto.offset.reset": "earliest"} {
		settings = append(settings, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	alter := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers", Configs: settings},
	}}
	if _, err := alter.RequestWith(t.Context(), worker); err != nil {
		t.Fatal(err)
	}
	go func() {
		for t.Context().Err() == nil {
			worker.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
		}
	}()
	seed.Await(t, "a record is parked", func() bool {
		b.confirmed("", "jobs", text("poison")) // the group may have begun at the end
		return b.figure("polylog_queue_discarded_total") > 0
	})
	b.awaitProblem("share-parked", `"workers": the dead-letter topic "dlq.jobs" cannot be used, because it does not exist`)
}
