package server

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/polylog-broker/polylog/logstore/seed"
)

// awaitAnswer repeats a call of the API until its answer has some words.
func (b *strictBroker) awaitAnswer(method, path, words string) {
	b.t.Helper()
	last := ""
	defer func() {
		if !strings.Contains(last, words) {
			b.t.Logf("the answer is %s", last)
		}
	}()
	seed.Await(b.t, path+" says "+words, func() bool {
		last = b.manage(method, path, "")
		return strings.Contains(last, words)
	})
}

// wake connects a device with a persistent session.
func (b *strictBroker) wake(id, filter string) *paho.Client {
	return b.connectMQTT(&paho.Connect{ClientID: id, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(600))}}, filter)
}

// sleep subscribes a device, and leaves it offline.
func (b *strictBroker) sleep(id, filter string) {
	b.must(b.wake(id, filter).Disconnect(&paho.Disconnect{}))
	b.awaitAnswer("GET", "polylog/sessions/%2F/"+id, `"connected":false`)
}

func TestTraceFindsKeysAsSerializersWriteThem(t *testing.T) {
	b := launchStrict(t, amqp091.Table{})
	b.declare("orders", nil)
	avro := b.register(b.client("guest", ""), "orders-key", sr.Schema{
		Schema: `{"type":"record","name":"Key","fields":[{"name":"shop","type":"string"},{"name":"id","type":"long"}]}`,
	})
	const foreign = "\x00\x00\x00\x07\x07"
	framed, err := new(sr.ConfluentHeader).AppendEncode(nil, avro.ID, nil)
	b.must(err)
	keys := map[string]string{
		"4711": "\x00\x00\x00\x00\x00\x00\x12\x67", "-2": "\xff\xff\xff\xfe", "A-1": `"A-1"`, "ä": `"\u00e4"`,
		"9007199254740993": `{"id": 9007199254740993, "shop": "north"}`, "4714": `{"schema":{"type":"int32"},"payload":{"id":4714}}`,
		"4715": "Struct{id=4715}", "300": string(framed) + "\x04eu\xd8\x04", "B-2": foreign + "\x06B-2", "C-3": foreign + `{"id":"C-3"}`,
		"30313233-3435-3637-3839-616263646566": "0123456789abcdef", "DE": "DE",
	}
	producer := b.kafka()
	for id, key := range keys {
		b.must(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Key: []byte(key)}).FirstErr())
		b.awaitAnswer("GET", "polylog/trace/%2F?id="+url.QueryEscape(id), `"topic":"orders"`)
	}
	for _, id := range []string{"471", "04711", "id", "int32", "9007199254740992", "nort", "17477"} {
		b.awaitAnswer("GET", "polylog/trace/%2F?id="+id, `"messages":[]`)
	}
	b.must(b.produce(&kgo.Record{Topic: "orders", Key: []byte(foreign + "\x04eu\x06D-4")}))
	b.awaitAnswer("GET", "polylog/trace/%2F?id=D-4", `"reason":"schema"`)
}

func TestTraceCallsReadOnlyWhatAGroupHasFetched(t *testing.T) {
	b := launchConnected(t, settings{"group.initial_delay": "0s"})
	b.manage("PUT", "polylog/topics/%2F/orders?partitions=1", "")
	for _, key := range []string{"first", "second"} {
		b.must(b.produce(&kgo.Record{Topic: "orders", Key: []byte(key)}))
	}
	fromSecond := func(group string) []kgo.Opt {
		return []kgo.Opt{kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NewOffset().At(1))}
	}
	c := b.kafka(fromSecond("plain")...)
	b.must(c.PollFetches(t.Context()).Err())
	b.must(c.CommitUncommittedOffsets(t.Context()))
	s, err := kgo.NewGroupTransactSession(append(fromSecond("exact"), kgo.SeedBrokers(b.Addresses()["kafka"]), kgo.TransactionalID("exact"))...)
	b.must(err)
	defer s.Close()
	b.must(s.PollFetches(t.Context()).Err())
	b.must(s.Begin())
	b.must(s.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	_, err = s.End(t.Context(), kgo.TryCommit)
	b.must(err)
	for _, group := range []string{"plain", "exact"} {
		b.awaitAnswer("GET", "polylog/trace/%2F?id=second", `"name":"`+group+`","state":"read"`)
		b.awaitAnswer("GET", "polylog/trace/%2F?id=first", `"name":"`+group+`","state":"passed"`)
	}
}

func TestTraceCallsReadOnlyWhatASessionWasSent(t *testing.T) {
	b := launchConnected(t, nil)
	b.publishMQTT("cmd/before", "open")
	b.sleep("door", "cmd/#")
	hub := b.connectMQTT(&paho.Connect{CleanStart: true}, "")
	_, err := hub.Publish(t.Context(), &paho.Publish{Topic: "cmd/expired", QoS: 1, Properties: &paho.PublishProperties{MessageExpiry: new(uint32(1))}})
	b.must(err)
	stored := b.now()
	b.publishMQTT("cmd/kept", "open")
	seed.Await(t, "the command has expired", func() bool { return b.now().Sub(stored) > time.Second })
	b.wake("door", "")
	b.awaitAnswer("GET", "polylog/trace/%2F?id=cmd/kept", `"state":"read"`)
	b.awaitAnswer("GET", "polylog/trace/%2F?id=cmd/expired", `"state":"passed"`)
	b.awaitAnswer("GET", "polylog/trace/%2F?id=cmd/before", `"state":"passed"`)
}
