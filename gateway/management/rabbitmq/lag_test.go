package rabbitmq

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestOutOfAQueueIsWhatItsWorkersTake(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	f.want(201, "PUT queues/%2F/queue", `{"durable":true}`)
	f.want(201, "PUT polylog/topics/%2F/topic", ``)
	step()
	for _, name := range []string{"queue", "topic"} {
		found, err := f.Topics.Find("/", name)
		if err != nil {
			t.Fatal(err)
		}
		found.Count(topic.Delivered, 5)
		found.Count(topic.Fetched, 100)
		if name == "queue" {
			found.CountTakenByShare(10)
		}
		for range 20 {
			found.CountSentByMQTT()
		}
	}
	step()
	for name, out := range map[string]string{"queue": "3", "topic": "25"} {
		rates := []string{`"out_rate":` + out + `,`, `"amqp_out_rate":1,`, `"kafka_out_rate":20,`, `"mqtt_out_rate":4,`}
		f.want(200, "GET polylog/topics?page=1&name="+name, ``, rates...)
		f.want(200, "GET queues/%2F/"+name, ``, rates...)
		f.want(200, "GET polylog/topics/%2F/"+name+"/history", ``, `"out_rate":[0,`+out+`]`)
	}
}

func TestAGroupThatFallsBehindIsFoundAmongIdleOnes(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	f.want(201, "PUT vhosts/v", ``)
	f.want(201, "PUT queues/v/idle", `{"durable":true}`)
	f.want(201, "PUT queues/v/busy", `{"durable":true}`)
	publish := func(queue string) {
		f.want(200, "POST exchanges/v/amq.default/publish", `{"routing_key":"`+queue+`","payload":"","payload_encoding":"string"}`)
	}
	for range 20 {
		publish("idle")
	}
	// These are more than a round looks at, and they sort before the stopped group.
	idle, err := f.Topics.Find("v", "idle")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 1100 {
		txn, err := f.Groups.Committing(fmt.Sprint("g", i), idle, 0, []int64{0})
		if err == nil {
			txn.Wait = logstore.Relaxed
			_, err = f.Store.Commit(t.Context(), txn)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	f.want(200, "POST polylog/groups/v/stopped/reset/busy?to=earliest", ``)
	for range 9 {
		publish("busy")
		step()
	}
	f.want(200, "GET polylog/groups?behind=true&page=1", ``, `"name":"stopped"`, `"behind_rate":0.2,`, `"total_count":1`)
	f.want(200, "GET polylog/groups/v/stopped/history", ``, `"lag":[2,3,4,5,6,7,8,9]`)
	step() // without a transaction
	f.want(200, "GET polylog/groups/v/stopped/history", ``, `8,9,9]`)

	// The samples would tell this user of a topic that it may not see.
	f.addUser("few", "management", ".*")
	deny := access.ACL{Vhost: "v", Principal: "few", Host: "*", Kind: access.KindTopic, Name: "busy", Operation: access.OperationAll, Deny: true}
	if err := f.Table.AddACLs(t.Context(), "guest", []access.ACL{deny}); err != nil {
		t.Fatal(err)
	}
	f.as("few").want(200, "GET polylog/groups?behind=true", ``, `[]`)
	f.as("few").want(200, "GET polylog/groups/v/stopped/history", ``, `"lag":[]`)
	if text := f.as("few").want(200, "GET polylog/groups?page=1&name=stopped", ``, `"stopped"`); strings.Contains(text, "behind") {
		t.Errorf("the list tells of a hidden topic: %s", text)
	}
}
