package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"unicode/utf8"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// rpcCaller sends a request to the queue or topic of a service, and waits for the answer. An id is
// a string or, if it is binary, a []byte.
type rpcCaller struct {
	ask  func(service string, id any, body []byte)
	hear func() (id any, body []byte)
}

// rpcServer starts a server that knows only its own protocol. Each call of the result answers one
// request.
type rpcServer func(t *testing.T, b *harness.Broker, service string) (answer func())

func bytesOfID(id any) []byte { return fmt.Appendf(nil, "%s", id) }

func answerTo(body []byte) []byte { return append([]byte("re: "), body...) }

// callerByAMQP waits in an exclusive queue, which the broker names unless inbox does, or at the
// address of direct reply-to.
func callerByAMQP(t *testing.T, b *harness.Broker, inbox string) rpcCaller {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	if inbox != "amq.rabbitmq.reply-to" {
		q, err := ch.QueueDeclare(inbox, false, true, true, false, nil)
		must(t, err)
		inbox = q.Name
	}
	answers, err := ch.Consume(inbox, "", true, false, false, false, nil)
	must(t, err)
	return rpcCaller{func(service string, id any, body []byte) {
		must(t, ch.Publish("", service, false, false, amqp.Publishing{ReplyTo: inbox, CorrelationId: string(bytesOfID(id)), Body: body}))
	}, func() (any, []byte) {
		d := client.Next(t, answers)
		return d.CorrelationId, d.Body
	}}
}

// callerByAMQP10 waits at an address, or at a dynamic node.
func callerByAMQP10(t *testing.T, b *harness.Broker, address string) rpcCaller {
	c := newCrosser(t, b)
	node, err := c.NewReceiver(c.ctx, address, &amqp10.ReceiverOptions{DynamicAddress: address == "", Credit: 10})
	must(t, err)
	return rpcCaller{func(service string, id any, body []byte) {
		properties := &amqp10.MessageProperties{ReplyTo: new(node.Address()), CorrelationID: id}
		c.send("/queues/"+service, &amqp10.Message{Properties: properties, Data: [][]byte{body}})
	}, func() (any, []byte) {
		m := c.next(node)
		return m.Properties.CorrelationID, m.GetData()
	}}
}

// callerByMQTT publishes to the service's own topic or, with a prefix, through amq.topic.
func callerByMQTT(t *testing.T, b *harness.Broker, prefix, filter, responseTopic string) rpcCaller {
	c := client.DialPaho(t, b, filter)
	return rpcCaller{func(service string, id any, body []byte) {
		properties := &paho.PublishProperties{ResponseTopic: responseTopic, CorrelationData: bytesOfID(id)}
		c.Send(&paho.Publish{Topic: prefix + service, QoS: 1, Payload: body, Properties: properties})
	}, func() (any, []byte) {
		m := client.Arrival(t, c.Messages)
		if m.Topic != responseTopic {
			t.Errorf("the answer for %s has the topic %s", responseTopic, m.Topic)
		}
		return m.Properties.CorrelationData, m.Payload
	}}
}

func callerByKafka(t *testing.T, b *harness.Broker, replyTopic string) rpcCaller {
	client.CreateTopic(t, b, replyTopic, 1)
	c, poll := kafkaPeer(t, b, replyTopic)
	return rpcCaller{func(service string, id any, body []byte) {
		headers := []kgo.RecordHeader{{Key: "reply-to", Value: []byte(replyTopic)}, {Key: "correlation-id", Value: bytesOfID(id)}}
		client.Produce(t, c, &kgo.Record{Topic: service, Value: body, Headers: headers})
	}, func() (any, []byte) {
		r := poll()
		return lastHeader(r, "correlation-id"), r.Value
	}}
}

// kafkaPeer returns a client, and a function that waits for its next record of a topic.
func kafkaPeer(t *testing.T, b *harness.Broker, topic string) (*kgo.Client, func() *kgo.Record) {
	c := client.Kafka(t, b, kgo.ConsumeTopics(topic), kgo.ProducerLinger(0))
	return c, func() *kgo.Record {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		for {
			fetches := c.PollRecords(ctx, 1)
			if must(t, fetches.Err()); !fetches.Empty() {
				return fetches.Records()[0]
			}
		}
	}
}

func serverByAMQP(t *testing.T, b *harness.Broker, service string) func() {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	requests, err := ch.Consume(service, "", true, false, false, false, nil)
	must(t, err)
	return func() {
		d := client.Next(t, requests)
		// Most libraries decode the property, so only a caller of 0-9-1 may put bytes there.
		if isRaw := !utf8.ValidString(d.CorrelationId); isRaw && !slices.Equal(d.Body[:5], []byte("0-9-1")) {
			t.Errorf("%s: the server gets the correlation-id %q", d.Body, d.CorrelationId)
		}
		must(t, ch.Publish("", d.ReplyTo, false, false, amqp.Publishing{CorrelationId: d.CorrelationId, Body: answerTo(d.Body)}))
	}
}

// serverByAMQP10 answers on a link for each caller, or on one without an address.
func serverByAMQP10(relays bool) rpcServer {
	return func(t *testing.T, b *harness.Broker, service string) func() {
		c := newCrosser(t, b)
		requests := c.receiver(service)
		return func() {
			m := c.next(requests)
			address, properties := *m.Properties.ReplyTo, &amqp10.MessageProperties{CorrelationID: m.Properties.CorrelationID}
			if relays {
				address, properties.To = "", m.Properties.ReplyTo
			}
			c.send(address, &amqp10.Message{Properties: properties, Data: [][]byte{answerTo(m.GetData())}})
		}
	}
}

func serverByMQTT(t *testing.T, b *harness.Broker, service string) func() {
	c := client.DialPaho(t, b, service)
	_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "ask/" + service, QoS: 1}}})
	must(t, err)
	return func() {
		m := client.Arrival(t, c.Messages)
		properties := &paho.PublishProperties{CorrelationData: m.Properties.CorrelationData}
		c.Send(&paho.Publish{Topic: m.Properties.ResponseTopic, QoS: 1, Payload: answerTo(m.Payload), Properties: properties})
	}
}

// serverByKafka answers with the two headers or, as Kafka Streams does, with the key and all
// headers.
func serverByKafka(copiesAll bool) rpcServer {
	return func(t *testing.T, b *harness.Broker, service string) func() {
		c, poll := kafkaPeer(t, b, service)
		return func() {
			request := poll()
			answer := replyTo(request)
			if copiesAll {
				answer.Key, answer.Headers = request.Key, request.Headers
			}
			client.Produce(t, c, answer)
		}
	}
}

// crossReplies has each caller at one node ask each server at another.
func crossReplies(t *testing.T, here, there *harness.Broker) {
	createReplyTopic(t, there)
	callers := []struct {
		name string
		rpcCaller
	}{
		{"0-9-1 by direct reply-to", callerByAMQP(t, here, "amq.rabbitmq.reply-to")},
		{"0-9-1 with a server-named queue", callerByAMQP(t, here, "")},
		{"0-9-1 with an exclusive queue", callerByAMQP(t, here, "till.7")},
		{"1.0 with a dynamic node", callerByAMQP10(t, here, "")},
		{"1.0 with a topic", callerByAMQP10(t, here, "/exchanges/amq.topic/office.inbox")},
		{"MQTT", callerByMQTT(t, here, "", "site/+/inbox", "site/v1.2/inbox")},
		{"MQTT with one level, through amq.topic", callerByMQTT(t, here, "ask/", "inbox", "inbox")},
		{"Kafka", callerByKafka(t, here, "answers")},
	}
	ids := []any{"7f-é", []byte("\xff\x00\x9c\x01 16 bytes \xc3("), []byte{0, 0, 0, 7}, "urn:binary:_w"}
	ch := client.OpenChannel(t, client.DialAMQP(t, there))
	for _, server := range []struct {
		name  string
		start rpcServer
	}{
		{"amqp", serverByAMQP}, {"amqp10", serverByAMQP10(false)}, {"amqp10-relay", serverByAMQP10(true)},
		{"kafka", serverByKafka(false)}, {"mqtt", serverByMQTT}, {"kafka-copying", serverByKafka(true)},
	} {
		client.Declare(t, ch, server.name, nil)
		must(t, ch.QueueBind(server.name, "ask."+server.name, "amq.topic", false, nil))
		answer := server.start(t, there, server.name)
		for _, caller := range callers {
			for i, id := range ids {
				if i == len(ids)-1 && caller.name[0] <= '9' {
					continue // in AMQP this id is the text form of a binary one
				}
				request := fmt.Sprintf("%s asks %s with %q", caller.name, server.name, id)
				caller.ask(server.name, id, []byte(request))
				answer()
				got, body := caller.hear()
				hasTypes := caller.name[:3] == "1.0"
				if string(body) != "re: "+request || !slices.Equal(bytesOfID(got), bytesOfID(id)) ||
					hasTypes && fmt.Sprintf("%T", got) != fmt.Sprintf("%T", id) {
					t.Errorf("%s, and gets %q with %#v", request, body, got)
				}
			}
		}
	}
}

func TestEachCallerGetsItsAnswerFromEachServer(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	crossReplies(t, b, b)
}

func TestEachCallerGetsItsAnswerFromEachServerOnAnotherNode(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes
	crossReplies(t, nodes[1], nodes[2])
}
