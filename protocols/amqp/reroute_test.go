package amqp

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// lagging is a node's access to the order with the longest possible delay: the node hears of other
// nodes' transactions only when it proposes one itself.
type lagging struct {
	*logtest.Order
	heard    atomic.Uint64
	proposed chan struct{}
}

func (l *lagging) Propose(ctx context.Context, proposal []byte) error {
	err := l.Order.Propose(ctx, proposal)
	select {
	case l.proposed <- struct{}{}:
	default:
	}
	return err
}

func (l *lagging) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	return l.Order.Follow(ctx, after, func(seq uint64, proposal []byte) error {
		for seq > l.heard.Load() {
			select {
			case <-l.proposed:
				l.heard.Store(uint64(l.Len()))
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return deliver(seq, proposal)
	})
}

func newLaggingCluster(t *testing.T) (current, behind *broker) {
	order, nodes := newCluster(t, 1)
	late := &lagging{Order: order, proposed: make(chan struct{}, 1)}
	return nodes[0], startNode(t, logstore.Options{FS: vfs.NewMem(), Sequencer: late}, queue.Options{Node: "n2", Epoch: 2, Shared: true})
}

func TestEveryNodeRoutesTheSameFromBindOk(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	admin, a := current.app("q", "r"), behind.app().confirming()
	admin.exchange("x", "fanout", nil)
	if a.send("x", "no binding yet", nil) {
		t.Error("the message was not returned")
	}
	admin.bind("x", "q", "", nil)
	c, err := a.PublishWithDeferredConfirm("x", "", false, false, client.Publishing{Body: []byte("not mandatory")})
	a.ok(err)
	c.Wait()
	admin.bind("x", "r", "", nil)
	a.send("x", "both", nil)
	admin.ok(admin.QueueUnbind("q", "", "x", nil))
	a.send("x", "second", nil)
	admin.ok(admin.QueueUnbind("r", "", "x", nil))
	if a.send("x", "no binding left", nil) {
		t.Error("the message was not returned")
	}
	a.holds("q", "not mandatory", "both")
	a.holds("r", "both", "second")
	if f := behind.server.Stats(); f.Unroutable != 2 || f.Returned != 2 {
		t.Errorf("%d unroutable and %d returned messages, want 2 each", f.Unroutable, f.Returned)
	}

	admin.ok(admin.ExchangeDelete("x", false, false))
	c, err = a.PublishWithDeferredConfirm("x", "", false, false, client.Publishing{})
	if a.ok(err); c.Wait() {
		t.Fatal("a message to a deleted exchange was confirmed")
	}
	refusedWith(t, <-a.closes, wire.NotFound)
}

func TestEveryNodeRoutesTheSameFromDeleteOk(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	admin, a := current.app("q"), behind.app().confirming()
	deleteQueue := func() {
		_, err := admin.QueueDelete("q", false, false, false)
		admin.ok(err)
	}
	a.send("", "q", nil)
	deleteQueue()
	current.app("q")
	a.send("", "q", nil)
	a.holds("q", "q")
	deleteQueue()
	if a.send("", "q", nil) {
		t.Error("a message for a deleted queue was not returned")
	}
}

// refusingSchemas is a registry by which no message fits.
type refusingSchemas struct{}

func (refusingSchemas) Note(topic.Violation) {}

func (refusingSchemas) Check(string, *topic.SchemaRule) topic.SchemaCheck {
	return func(topic.Contents, bool) ([]byte, error) { return nil, &topic.ViolationError{Reason: "it is bad"} }
}

func TestReroutedViolationWithoutAConfirmEndsItsChannel(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	behind.topics.AttachSchemas(refusingSchemas{})
	admin, a := current.app("lax"), behind.app()
	_, err := admin.QueueDeclare("strict", true, false, false, false, client.Table{"x-schema-validation": "id"})
	admin.ok(err)
	admin.bind("amq.fanout", "lax", "", nil)
	a.ok(behind.server.o.Router.CatchUp(t.Context()))
	admin.bind("amq.fanout", "strict", "", nil)
	a.ok(a.Publish("amq.fanout", "", false, false, client.Publishing{Body: []byte("bad")}))
	seed.Await(t, "the channel ends", a.IsClosed)
	refusedWith(t, <-a.closes, wire.PreconditionFailed)
	current.ready("lax", 1)
}

type countingSchemas struct {
	refusingSchemas
	misfits atomic.Int64
}

func (s *countingSchemas) Note(topic.Violation) { s.misfits.Add(1) }

func TestReroutedViolationIsCountedOnce(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	var schemas countingSchemas
	behind.topics.AttachSchemas(&schemas)
	admin, a := current.app("lax"), behind.app().confirming()
	_, err := admin.QueueDeclare("strict", true, false, false, false, client.Table{"x-schema-validation": "id"})
	admin.ok(err)
	admin.bind("amq.fanout", "strict", "", nil)
	a.ok(behind.server.o.Router.CatchUp(t.Context()))
	admin.bind("amq.fanout", "lax", "", nil)
	c, err := a.PublishWithDeferredConfirm("amq.fanout", "", false, false, client.Publishing{Body: []byte("bad")})
	a.ok(err)
	if isAcked, n := c.Wait(), schemas.misfits.Load(); isAcked || n != 1 {
		t.Errorf("the message is confirmed: %v, and counted %d times", isAcked, n)
	}
}

func TestMessagesKeepTheirOrderWhileBindingsChange(t *testing.T) {
	t.Parallel()
	_, nodes := newCluster(t, 2)
	admin, a := nodes[0].app("q", "other"), nodes[1].app()
	var done atomic.Bool
	var churn sync.WaitGroup
	defer func() { done.Store(true); churn.Wait() }()
	churn.Go(func() {
		for !done.Load() {
			admin.bind("amq.fanout", "other", "", nil)
			admin.ok(admin.QueueUnbind("other", "", "amq.fanout", nil))
		}
	})
	var want []string
	for range 20 {
		a.ok(a.Publish("amq.fanout", "", false, false, client.Publishing{Body: []byte("before the bind")}))
		a.ok(a.QueueBind("q", "", "amq.fanout", true, nil))
		for i := range 10 {
			body := fmt.Sprint(len(want))
			a.ok(a.Publish([]string{"", "amq.fanout"}[i%2], "q", false, false, client.Publishing{Body: []byte(body)}))
			want = append(want, body)
		}
		a.ok(a.QueueUnbind("q", "", "amq.fanout", nil))
	}
	a.holds("q", want...)
}
