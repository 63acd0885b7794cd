package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// These tests fill the real brokers with objects that an import cannot take, or not as they are.
// Their target is a cluster: one node gets the import, and the others are asked for the result.

func TestRealKafkaMovesIntoAClusterWithOddObjects(t *testing.T) {
	peer := startPeer(t, harness.LaunchKafka, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	b, there, here := nodes[1], newKafkaSide(t, peer.Address), newKafkaSide(t, nodes[2].Kafka)
	for _, name := range []string{"amq.events", "__claims", "orders", "huge"} {
		there.create(name, 1, "max.message.bytes=60000000")
		produce(t, there.client(), importedRecords(name, 0, 100)...)
	}
	produce(t, there.client(kgo.ProducerBatchMaxBytes(50<<20), kgo.ProducerBatchCompression(kgo.NoCompression())),
		&kgo.Record{Topic: "huge", Value: make([]byte, 40<<20)})
	there.commit("billing", "orders", 80)
	there.commit("shipping", "orders", 80)
	there.commit("ahead", "orders", 500)
	there.lockOut()

	line := "kafka " + peer.Address
	foreseen := []string{"left: topic 'amq.events'", "left: topic '__claims'", "left: the ACLs of the cluster", `group "ahead" has offset 500`}
	importSays(t, b, line+" -dry-run", 1, append(foreseen, `denies everybody WRITE on TOPIC "orders"`)...)
	follower := startImport(t, b, line+" -follow")
	must(t, harness.Await(4*patience, "the groups", func() error {
		return follower.says(`group "billing" has no members at the source`, `group "shipping" has no members at the source`)
	}))
	there.commit("shipping", "orders", 10)
	await(t, "the group that was set back", func() error { return follower.says(`group "shipping" are not copied: it is further here`) })
	follower.cancel()
	follower.ends(t, 1, foreseen...)
	importSays(t, b, line+" -finish", 1, append(foreseen, "has left 3 objects", "NOT set back",
		"huge 1 101 101 0 101 finished", "orders 1 100 100 0 100 finished")...)
	there.wantSame(here, "orders", 100)
	here.wantCommitted("shipping", "orders", 80)
	here.wantCommitted("ahead", "orders", 100)
	if r := here.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"huge": {0: kgo.NewOffset().At(100)}})).PollRecords(t.Context(), 1).Records(); len(r) != 1 || len(r[0].Value) != 40<<20 {
		t.Error("the huge record has not come whole")
	}
}

func TestRealMosquittoMovesIntoAClusterWithOddObjects(t *testing.T) {
	peer := startPeer(t, harness.LaunchMosquitto, "max_queued_messages 0")
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	there := dialPaho(t, &harness.Broker{MQTT: peer.Address}, "nothing")
	odd := []string{"/", "/lead", "a//b/", "amq.events/x", "__claims/x", "ü.*/ x", strings.Repeat("l", 300) + "/x"}
	for _, name := range append(odd, "long/"+strings.Repeat("y", 5000)) {
		there.publish(&paho.Publish{Topic: name, Payload: []byte("1"), QoS: 1, Retain: true})
	}
	there.publish(&paho.Publish{Topic: "huge", Payload: make([]byte, 70<<20), QoS: 1, Retain: true})

	acl := fileWith(t, "topic read #\nuser nobody\ntopic read x\n")
	run := startImport(t, nodes[1], fmt.Sprintf("mosquitto %s -passwords %s -acl %s", peer.Address, fileWith(t, mosquittoPasswords), acl))
	run.ends(t, 1, `left: the retained message of "long/yyy`, `left: the retained message of "huge"`, "has left 2 objects",
		"retained messages 9 7 rules 2 2 users 2 2", `"nobody" has rules, and is not in the password file`)
	if run.says("do not exist yet") == nil {
		t.Errorf("the command misses users that it then imports:\n%s", &run.out)
	}
	for _, name := range odd {
		if m := arrival(t, dialPaho(t, nodes[2], name).messages); m.Topic != name || !m.Retain {
			t.Errorf("%q has come as %q", name, m.Topic)
		}
	}
}
