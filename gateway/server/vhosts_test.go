package server

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// enterWithDelayed creates a vhost with one delayed message, and connects to it.
func (b *strictBroker) enterWithDelayed(vhost string) {
	b.manage("PUT", "vhosts/"+vhost, "")
	conn, err := amqp091.Dial("amqp://guest:guest@" + b.Addresses()["amqp"] + "/" + vhost)
	b.must(err)
	b.t.Cleanup(func() { conn.Close() })
	b.conn = conn
	b.must(b.channel().ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}))
	b.confirmed("later", "", amqp091.Publishing{Headers: amqp091.Table{"x-delay": 3_600_000}, Body: []byte("of " + vhost)})
}

func TestNothingOfADeletedVhostReachesANewOne(t *testing.T) {
	b := launchConnected(t, nil)
	b.enterWithDelayed("neighbour")
	b.enterWithDelayed("tenant")
	b.declare("former", amqp091.Table{"x-dead-letter-exchange": "missing"})
	b.reject("former")
	b.awaitAnswer("POST", "polylog/topics/tenant/former/purge?dry-run=true", `"undelivered":1`)
	b.manage("DELETE", "queues/tenant/former/contents", "")
	b.awaitProblem("parked-purged", "former")
	b.manage("PUT", "policies/tenant/former", `{"pattern":"^former","definition":{"max-length":9}}`)
	b.manage("PUT", "vhost-limits/tenant/max-queues", `{"value":9}`)
	b.manage("POST", "polylog/groups/tenant/former/reset/former?to=earliest", "")
	b.manage("POST", "polylog/imports/tenant/retained", `[{"Topic":"bQ==","Payload":"YQ==","Retain":true}]`)
	b.manage("POST", "exchanges/tenant/amq.direct/publish", `{"routing_key":"k","payload":"","payload_encoding":"string"}`)
	former, err := b.views.topics.Find("tenant", "former")
	b.must(err)
	b.views.schemas.Note(topic.Violation{Topic: former, Outcome: topic.Refused})

	b.manage("DELETE", "vhosts/tenant", "")
	b.awaitAnswer("GET", "polylog/delayed/neighbour", "of neighbour")
	b.store.Scan("", func(key string, value []byte) bool {
		if strings.Contains(key, "tenant") && !strings.Contains(string(value), `"deleting":true`) {
			t.Errorf("the key %q is left", key)
		}
		return true
	})
	b.manage("PUT", "vhosts/tenant", "")
	b.awaitAnswer("GET", "polylog/delayed/tenant", `"messages":[]`)
	b.awaitAnswer("GET", "exchanges/tenant/amq.direct", `"publish_in":0`)
	b.awaitNoProblems()
	if _, metrics := b.get("/metrics"); strings.Contains(metrics, `"former"`) {
		t.Error("the metrics name a queue of the deleted vhost")
	}
}

func TestNewVhostGetsNoDelayedMessageThatAnEarlierReleaseHasLeft(t *testing.T) {
	b := launchConnected(t, nil)
	b.enterWithDelayed("tenant")
	b.manage("DELETE", "exchanges/tenant/later", "")
	b.manage("PUT", "vhosts/tenant", `{"description":"a change loses nothing"}`)
	b.awaitAnswer("GET", "polylog/delayed/tenant", "of tenant")
	b.must(b.stats.Table.DeleteVhost(t.Context(), "", "tenant"))
	b.must(b.stats.Table.ForgetVhost(t.Context(), "tenant"))
	b.manage("PUT", "vhosts/tenant", "")
	b.awaitAnswer("GET", "polylog/delayed/tenant", `"messages":[]`)
}
