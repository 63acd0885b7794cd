package e2e

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// crossNodes publishes through each node and gets the message from the next one. Its address and
// priority survive only if the receiving node can read the header that the other has written.
func (u *upgrade) crossNodes() {
	u.t.Helper()
	for i, from := range u.Nodes {
		ch := openChannel(u.t, dialAMQP(u.t, from))
		must(u.t, ch.Publish("amq.direct", "key", false, false, amqp.Publishing{Priority: 3, Body: []byte(from.Name)}))
		to := openChannel(u.t, dialAMQP(u.t, u.Nodes[(i+1)%len(u.Nodes)]))
		deliveries, err := to.Consume("crossing", "", false, false, false, false, nil)
		must(u.t, err)
		d := next(u.t, deliveries)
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
	produceLarge(u.t, uncompressedClient(u.t, u.Nodes[0]), "large", 3, 0)
	must(u.t, u.AwaitEqual(patience))
	return bodiesSent(u.Cluster) > 0
}

func TestRollingUpgradeFromTheSecondRelease(t *testing.T) {
	u := startUpgrade(t, harness.SecondRelease, "a", "b", "crossing")
	c, released, current := u.Cluster, u.released, u.current
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	ch := openChannel(t, dialAMQP(t, n1))
	must(t, ch.QueueBind("crossing", "key", "amq.direct", false, nil))
	createTopic(t, n1, "large", 3)
	load := startLoad(t, c, "orders")
	u.publish()

	for _, b := range []*harness.Broker{n1, n2} {
		u.restart(b, 2, current)
		u.publish()
		u.crossNodes()
		if u.sendsBodies() {
			t.Fatal("a node sends bodies although another one cannot read them")
		}
	}
	changes := []string{"topic set a ack.policy=until-read", "topic set crossing -partitions 2", "move a -to-group readers"}
	for _, line := range changes {
		commandSays(t, n1, line, 1, "upgraded")
	}
	expectNoNewGroups(t, n1, "b")
	u.replaceDisk(n1)
	u.replaceDisk(n3) // the older program reads a copy from a newer one
	u.restart(n2, 2, released)
	u.publish()
	u.crossNodes()

	for _, b := range []*harness.Broker{n2, n3} {
		u.restart(b, 2, current)
	}
	u.publish()
	for _, line := range append(changes, "move a -from-group readers") {
		commandSays(t, n1, line, 0)
	}
	u.crossNodes()
	readAsConsumerGroup(t, n2, "b", len(u.sent))
	readAsShareGroup(t, n3, "b", "audit", len(u.sent))
	expectConsumed(t, dialAMQP(t, n2), "a", u.sent)
	await(t, "bodies to be sent", func() error {
		if !u.sendsBodies() {
			return errors.New("all chunks go through the stream")
		}
		return nil
	})
	u.replaceDisk(n1)
	must(t, awaitSettled(c))
	load.check(t, n3)
}
