package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// rollUnderLoad upgrades nodes that have the queues a, b and crossing. What the release has stored
// and served stays so at each step, also when a node goes back before the last one is upgraded.
// afterStep gets the node that has just restarted.
func (u *upgrade) rollUnderLoad(afterStep func(*harness.Broker)) {
	t := u.t
	n1, n2, n3 := u.Nodes[0], u.Nodes[1], u.Nodes[2]
	must(t, client.OpenChannel(t, client.DialAMQP(t, n1)).QueueBind("crossing", "key", "amq.direct", false, nil))
	client.CreateTopic(t, n1, "large", 3)
	await(t, "bodies to be sent", func() error {
		if !u.sendsBodies() {
			return errors.New("all chunks go through the stream")
		}
		return nil
	})
	load := traffic.StartLoad(t, u.Cluster, "orders")
	u.publish()
	admin.CommandSays(t, n1, "move a -to-group readers", 0)

	for _, step := range []struct {
		node   *harness.Broker
		binary string
	}{{n1, u.current}, {n2, u.current}, {n2, u.released}, {n3, u.current}, {n2, u.current}} {
		u.restart(step.node, step.binary)
		u.publish()
		u.crossNodes()
		afterStep(step.node)
	}

	admin.CommandSays(t, n2, "move a -from-group readers", 0)
	client.ReadAsConsumerGroup(t, n2, "b", len(u.sent))
	client.ReadAsShareGroup(t, n3, "b", "audit", len(u.sent))
	client.ExpectConsumed(t, client.DialAMQP(t, n1), "a", u.sent)
	load.Check(t, n3)
}

// crossNodes publishes through each node and gets the message from the next one. Its address and
// priority survive only if the receiving node can read the header that the other has written.
func (u *upgrade) crossNodes() {
	u.t.Helper()
	for i, from := range u.Nodes {
		ch := client.OpenChannel(u.t, client.DialAMQP(u.t, from))
		must(u.t, ch.Publish("amq.direct", "key", false, false, amqp.Publishing{Priority: 3, Body: []byte(from.Name)}))
		to := client.OpenChannel(u.t, client.DialAMQP(u.t, u.Nodes[(i+1)%len(u.Nodes)]))
		deliveries, err := to.Consume("crossing", "", false, false, false, false, nil)
		must(u.t, err)
		d := client.Next(u.t, deliveries)
		if string(d.Body) != from.Name || d.Exchange != "amq.direct" || d.RoutingKey != "key" || d.Priority != 3 {
			u.t.Fatalf("a message of %s arrives as %+v", from.Name, d)
		}
		must(u.t, d.Ack(false))
		must(u.t, to.Close())
	}
}

// sendsBodies produces large batches to n1, and reports whether any travelled beside the order.
func (u *upgrade) sendsBodies() bool {
	u.t.Helper()
	client.ProduceLarge(u.t, client.UncompressedKafka(u.t, u.Nodes[0]), "large", 3, 0)
	must(u.t, u.AwaitEqual(patience))
	return admin.BodiesSent(u.Cluster) > 0
}

// crossNodesByAMQP10 sends a message through each node, and receives it whole from the next one.
func (u *upgrade) crossNodesByAMQP10() {
	u.t.Helper()
	for i, from := range u.Nodes {
		newCrosser(u.t, from).send("/queues/sections", crossingOrder())
		to := newCrosser(u.t, u.Nodes[(i+1)%len(u.Nodes)])
		receiver := to.receiver("sections")
		sameBareMessage(u.t, to.next(receiver), crossingOrder())
		must(u.t, receiver.Close(to.ctx))
	}
}

// startOffloading creates a tiered topic. The function sends a record through a node, waits until
// only the bucket has it, and reads the topic from each node.
func (u *upgrade) startOffloading() func(*harness.Broker) {
	t := u.t
	admin.CommandSays(t, u.Nodes[0], "topic create clicks remote.storage.enable=true local.retention.ms=0", 0)
	var clicks []string
	offload := func(b *harness.Broker) {
		click := fmt.Sprint("click ", len(clicks))
		clicks = append(clicks, click)
		client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "clicks", Value: []byte(click)})
		admin.CommandSoonSays(t, b, "topic show clicks", fmt.Sprintf("bucket %d record", len(clicks)), "; 0 B local")
		must(t, u.AwaitEqual(patience))
		for _, reader := range u.Nodes {
			client.ExpectFetched(t, reader, "clicks", 0, clicks)
		}
	}
	offload(u.Nodes[0])
	return offload
}

var (
	directArgument = amqp.Table{"x-remote-write": "direct"}
	// bulkyText is larger than the default of tier.direct_min.
	bulkyText = strings.Repeat("x", 300<<10)
)

// publishPacks sends large messages to the direct queue "direct" until the node has written packs.
// It returns sent with these messages.
func (u *upgrade) publishPacks(b *harness.Broker, sent []string) []string {
	t, conn := u.t, client.DialAMQP(u.t, b)
	client.Declare(t, client.OpenChannel(t, conn), "direct", directArgument)
	before := harness.Packs(u.bucket)
	await(t, "packs to be written", func() error {
		sent = append(sent, fmt.Sprint(len(sent), bulkyText))
		client.PublishConfirmed(t, conn, "direct", sent[len(sent)-1])
		added := slices.DeleteFunc(harness.Packs(u.bucket), func(name string) bool { return slices.Contains(before, name) })
		if len(added) < 3 { // one may try the bucket, and one miss its round
			return fmt.Errorf("there are %d", len(added))
		}
		return nil
	})
	return sent
}
