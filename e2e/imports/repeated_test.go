package imports_test

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const onlyHere = " are here and not at the source, and STAY; if they were removed there, delete them here: "

func TestARepeatedImportFromKafkaFollowsStartsAndSettings(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	t.Cleanup(fake.Close)
	b := harness.Start(t, harness.Options{})
	there, here := newKafkaBroker(t, fake.ListenAddrs()[0]), newKafkaBroker(t, b.Kafka)
	there.create("payments", 1, "max.message.bytes=5000", "segment.ms=60000")
	there.create("retired", 1)
	there.transact("payments", 3, kgo.TryAbort)
	there.commit("billing", "payments", 0)
	there.commit("audit", "payments", 0)
	line := "kafka " + fake.ListenAddrs()[0] + " -acls=false"
	importSays(t, b, line, 0)
	here.wantCommitted("billing", "payments", 4)

	there.transact("payments", 3, kgo.TryAbort, kgo.TryCommit)
	_, err = there.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: "max.message.bytes"}, {Op: kadm.DeleteConfig, Name: "segment.ms"}}, "payments")
	must(t, err)
	_, err = there.DeleteTopic(t.Context(), "retired")
	must(t, err)
	_, err = there.DeleteGroup(t.Context(), "audit")
	must(t, err)
	here.create("local", 1)
	here.commit("a-local", "local", 0)
	importSays(t, b, line+" -dry-run", 0, "warning: topic 'retired' is gone at the source", "these groups"+onlyHere+`"audit"`)
	importSays(t, b, line+" -finish", 1, "left: topic 'retired': it is gone at the source", "has left 1 object", "max.message.bytes=5000 here, and not at the source: the import resets it",
		"segment.ms=60000 here, and not at the source: it stays")
	here.wantCommitted("billing", "payments", 8)
	show := startInProcess(t, b, "topic show payments")
	show.ends(t, 0, "segment.ms=60000")
	if show.says("max.message.bytes") == nil {
		t.Errorf("the setting is not reset:\n%s", &show.out)
	}
}

func TestARepeatedImportFromMosquittoNamesWhatIsGoneAndSparesWhatIsNewer(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()}), harness.Start(t, harness.Options{Env: harness.AnonymousLocal()})
	there := client.DialPaho(t, source, "nothing")
	for _, name := range []string{"dev/lost", "dev/moved", "dev/same", "dev/changed", "dev/dead"} {
		there.Send(&paho.Publish{Topic: name, Payload: []byte("old"), QoS: 1, Retain: true})
	}
	line := "mosquitto mqtt://" + source.MQTT + " -passwords "
	importSays(t, b, line+fileWith(t, client.MosquittoPasswords), 0)

	there.Send(&paho.Publish{Topic: "dev/lost", QoS: 1, Retain: true})
	there.Send(&paho.Publish{Topic: "dev/changed", Payload: []byte("new"), QoS: 1, Retain: true})
	here := client.DialPaho(t, b, "nothing")
	here.Send(&paho.Publish{Topic: "dev/moved", Payload: []byte("new"), QoS: 1, Retain: true})
	here.Send(&paho.Publish{Topic: "dev/same", Payload: []byte("old"), QoS: 1, Retain: true})
	watcher, will := client.DialPaho(t, b, "dev/dead"), &paho.WillMessage{Topic: "dev/dead", Payload: []byte("new"), Retain: true}
	client.Arrival(t, watcher.Messages)
	must(t, client.ConnectPaho(t, b, &paho.Connect{CleanStart: true, WillMessage: will}).Disconnect(&paho.Disconnect{ReasonCode: packets.DisconnectDisconnectWithWillMessage}))
	client.Arrival(t, watcher.Messages)
	pump, _, _ := strings.Cut(client.MosquittoPasswords, "\n")
	importSays(t, b, line+fileWith(t, pump), 1, "users"+onlyHere+`"panel"`, "retained messages"+onlyHere+`"dev/lost"`,
		`left: the retained message of "dev/moved": a client has published another one here`, "has left 2 object")
	for _, name := range []string{"dev/moved", "dev/dead", "dev/changed"} {
		if m := client.Arrival(t, client.DialPaho(t, b, name).Messages); string(m.Payload) != "new" {
			t.Errorf("%s has %q", name, m.Payload)
		}
	}
}

func TestTheWayFromRabbitMQAndBackChangesNoOtherUser(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	there := rabbitSide{t, source.AMQP, source.HTTP}
	there.furnish(nil)
	there.put("users/leaver", `{"password":"x","tags":""}`)
	there.put("policies/shop/short", `{"pattern": "^q", "definition": {"max-length": 1}}`)
	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http
	importSays(t, b, line, 0)
	startInProcess(t, source, "user delete leaver").ends(t, 0)
	startInProcess(t, source, "policy clear short -vhost shop").ends(t, 0)
	importSays(t, b, line, 0, "users"+onlyHere+"'leaver' warning:", "policies"+onlyHere+"'short' in vhost 'shop'")

	file := fileWith(t, "")
	startInProcess(t, b, "export -rabbitmq "+file+" -user mover -password-file "+fileWith(t, sourcePassword)).ends(t, 0,
		`user "guest", with its permissions, is left out`, `user "mover", with its permissions, is left out`)
	var exported struct{ Users, Permissions []struct{ Name string } }
	text, err := os.ReadFile(file)
	must(t, errors.Join(err, json.Unmarshal(text, &exported)))
	if len(exported.Users) != 1 || exported.Users[0].Name != "leaver" || len(exported.Permissions) > 0 {
		t.Errorf("the export is\n%s", text)
	}
}

func TestADefinitionsFileIsDurableByDefault(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	importSays(t, b, fileWith(t, `{"exchanges": [{"vhost": "/", "name": "orders", "type": "fanout"}],
"queues": [{"vhost": "/", "name": "jobs"}, {"vhost": "/", "name": "brief", "durable": false},
	{"vhost": "/", "name": "safe", "arguments": {"x-queue-type": "quorum"}}]}`), 0)
	for path, want := range map[string]bool{"exchanges/%2F/orders": true, "queues/%2F/jobs": true, "queues/%2F/safe": true, "queues/%2F/brief": false} {
		var got struct{ Durable bool }
		must(t, rabbitSide{t, b.AMQP, b.HTTP}.get(path, &got))
		if got.Durable != want {
			t.Errorf("%s is durable: %t", path, got.Durable)
		}
	}
}
