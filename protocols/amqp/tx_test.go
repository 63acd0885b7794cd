package amqp

import (
	"slices"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// transacting publishes some messages to the queue "in" and then selects tx.
func (a *app) transacting(bodies ...string) *app {
	put(a.t, a.Channel, "in", bodies...)
	a.ok(a.Tx())
	return a
}

func TestTxPublishesAreInvisibleUntilCommit(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("in").transacting("before")
	put(t, a.Channel, "in", "rolled back")
	a.send("", "nowhere, rolled back", nil)
	a.ok(a.TxRollback())
	put(t, a.Channel, "in", "1", "2")
	a.send("amq.direct", "nowhere", nil)
	a.ok(a.Tx())
	if a.holds("in", "before"); len(a.returns) > 0 {
		t.Error("a message was returned before the commit")
	}
	a.ok(a.TxCommit())
	a.ok(a.TxCommit())
	if a.holds("in", "1", "2"); len(a.returns) != 1 || (<-a.returns).RoutingKey != "nowhere" {
		t.Error("exactly the committed unroutable message should be returned")
	}
}

func TestTxRollbackLeavesDeliveriesUnacknowledged(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	a := b.app("in", "out").transacting("1", "2", "3", "4", "5")
	for range 5 {
		a.get("in")
	}
	a.ok(a.Nack(4, false, true))
	a.ok(a.Ack(2, true))
	a.ok(a.TxRollback())
	a.holds("in")

	a.ok(a.Reject(4, false))
	a.ok(a.Reject(2, true))
	a.ok(a.Ack(3, true))
	a.holds("in")
	a.ok(a.TxCommit())
	a.holds("in", "2")

	a.ok(a.Ack(5, false))
	put(t, a.Channel, "out", "closing rolls back")
	a.ok(a.Close())
	b.app().holds("in", "5")
	b.app().holds("out")
}

func TestTxAckFreesPrefetchAtCommit(t *testing.T) {
	t.Parallel()
	a := newBroker(t).app("in").transacting("1", "2", "3")
	a.ok(a.Qos(1, 0, false))
	ds, err := a.Consume("in", "", false, false, false, false, nil)
	a.ok(err)
	a.ok(next(t, ds).Ack(false))
	if d := a.get("in"); string(d.Body) != "2" {
		t.Errorf("got %s: the consumer was served before the commit", d.Body)
	}
	a.ok(a.TxCommit())
	next(t, ds)
}

func TestTxMisuseClosesTheChannel(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	refusedWith(t, b.app().TxCommit(), wire.PreconditionFailed)
	refusedWith(t, b.app().TxRollback(), wire.PreconditionFailed)
	refusedWith(t, b.app().confirming().Tx(), wire.PreconditionFailed)
	refusedWith(t, b.app().transacting().Confirm(false), wire.PreconditionFailed)
	refusedWith(t, b.app().transacting().closedBy("none", client.Publishing{}), wire.NotFound)
	a := b.app("in").transacting("acknowledged twice")
	a.ok(a.get("in").Ack(false))
	a.ok(a.Ack(1, false))
	refusedWith(t, <-a.closes, wire.PreconditionFailed)
}

func TestTxIsOneDurableEntryOfTheLog(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	const n = logstore.MaxConditions + 10 // each get is a claim of its own
	a := b.app("in", "q", "r").transacting(slices.Repeat([]string{"m"}, n)...)
	a.bind("amq.fanout", "q", "", nil)
	a.bind("amq.fanout", "r", "", nil)
	for range n {
		a.get("in")
	}
	before, _ := b.store.Following()
	a.ok(a.Reject(1, false))
	a.ok(a.Ack(n, true))
	a.send("amq.fanout", "result", nil)
	a.ok(a.TxCommit())
	after := b.afterPowerCut().app()
	if now, _ := b.store.Following(); now != before+1 {
		t.Errorf("the commit made %d entries", now-before)
	}
	if f := b.queues.Stats(); f.Settled != n-1 || f.Discarded != 1 || f.Out != 0 {
		t.Errorf("the figures are %+v", f)
	}
	after.holds("in")
	after.holds("q", "result")
	after.holds("r", "result")
}

func TestTxStoresItsFailuresDurably(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	a := b.app()
	_, err := a.QueueDeclare("in", true, false, false, false, client.Table{"x-queue-type": "quorum"})
	a.ok(err)
	a.ok(a.transacting("job").get("in").Reject(true))
	a.ok(a.TxCommit())
	if failures := b.afterPowerCut().app().get("in").Headers["x-delivery-count"]; failures != int64(1) {
		t.Errorf("the job has failed %v times", failures)
	}
}

func TestTxFailsWholeIfADeliveryTimedOut(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	a := b.app("out")
	_, err := a.QueueDeclare("in", true, false, false, false, client.Table{"x-consumer-timeout": 1})
	a.ok(err)
	ds, err := a.transacting("job").Consume("in", "", false, false, false, false, nil)
	a.ok(err)
	a.ok(next(t, ds).Ack(false))
	put(t, a.Channel, "out", "result")
	seed.Await(t, "the delivery should time out", func() bool {
		_, err := b.queues.Sweep(t.Context())
		return err == nil && b.queues.Stats().TimedOut == 1
	})
	refusedWith(t, a.TxCommit(), wire.PreconditionFailed)
	b.app().holds("in", "job")
	b.app().holds("out")
}

func TestTxSeesWhatOtherNodesChanged(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	admin := current.app("in", "q", "r")
	admin.bind("amq.fanout", "q", "", nil)
	a := behind.app().transacting("job")
	a.ok(a.get("in").Ack(false))
	admin.bind("amq.fanout", "r", "", nil)
	_, err := admin.QueueDelete("in", false, false, false)
	a.ok(err)
	a.send("amq.fanout", "result", nil)
	a.ok(a.TxCommit())
	a.holds("q", "result")
	a.holds("r", "result")
}

func TestTxLimitsAreFreedByItsEnd(t *testing.T) {
	t.Parallel()
	c := &connection{}
	publish := func(ch *channel) bool { return ch.publishInTx(&publication{ch: ch}) == nil }
	full, other := &channel{c: c, tx: &amqpconn.Transaction{Bytes: 64 << 20}}, &channel{c: c, tx: &amqpconn.Transaction{}}
	if c.uncommitted = full.tx.Bytes; publish(full) || !publish(other) {
		t.Error("only the full transaction should refuse")
	}
	if c.uncommitted = amqpconn.UncommittedMax; publish(other) {
		t.Error("the connection's limit does not hold")
	}
	if full.takeTx(); !publish(full) || !publish(other) {
		t.Error("the end of a transaction makes no room")
	}
	if other.tx.Deliveries = amqpconn.TxDeliveriesMax; other.tx.Settle(nil, amqpconn.Acknowledged, []amqpconn.Entry{{}}) == nil {
		t.Error("the limit of deliveries does not hold")
	}
}
