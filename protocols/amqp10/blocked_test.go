package amqp10

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// fillDisk takes the disk's free space away, and returns the function that gives it back.
func (b *broker) fillDisk() (free func()) {
	b.fs.SetCapacity(b.fs.Used())
	return func() { b.fs.SetCapacity(-1) }
}

// blockPublishing sends a message that needs a new file, and waits until the full disk blocks it.
func (p *peer) blockPublishing(handle uint32) {
	message := dataSection(string(make([]byte, 4<<20)))
	for ; len(message) > 100_000; message = message[100_000:] {
		p.transfer(wire.Transfer{Handle: handle, More: true}, message[:100_000])
	}
	p.transfer(wire.Transfer{Handle: handle}, message)
	// The figure rises a moment before the publisher stops giving credit.
	seed.Await(p.t, "publishing is blocked", func() (is bool) {
		p.server.roster.Each(func(c *connection) { is = is || c.publisher.IsBlocked() })
		return is && p.server.Stats().PublishersBlocked == 1
	})
}

func TestBlockedPublisherGetsNoCreditAndItsConnectionGoesOn(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.Limits.PublishBytes = 64 << 10 }) // less than the credit takes
	b.declare("q", nil)
	b.declare("work", nil)
	b.check(b.sender(b.session(), "work").Send(b.ctx, amqp.NewMessage([]byte("job")), nil))
	p := b.peer()
	credit := p.attachSender(0, targetAt("q"))
	p.attachSender(1, targetAt("q"))
	free := b.fillDisk()
	defer free()
	p.blockPublishing(1)
	for range credit {
		p.transfer(wire.Transfer{}, dataSection(string(make([]byte, 1000))))
	}
	p.send(&wire.Flow{IncomingWindow: 9, Handle: wire.Some(0), Echo: true})
	if f := expect[*wire.Flow](p); f.LinkCredit.Value != 0 || f.DeliveryCount.Value != credit {
		t.Fatalf("a blocked link has %+v", f)
	}
	if !b.isBlocked() {
		t.Error("no connection is shown as blocked")
	}
	p.receive(2, "work", 1)
	expect[*wire.Transfer](p)

	free()
	accepted, renewed := uint32(0), false
	for accepted < credit+1 || !renewed {
		switch f := p.next().(type) {
		case *wire.Disposition:
			if accepted += f.Last - f.First + 1; f.State.Kind != wire.Accepted {
				t.Fatalf("got %+v", f)
			}
		case *wire.Flow:
			renewed = renewed || f.Handle.Value == 0 && f.LinkCredit.Value > 0
		}
	}
	b.ready("q", int64(credit+1))
}

func (b *broker) isBlocked() (blocked bool) {
	for _, c := range b.clients.Clients() {
		blocked = blocked || c.Blocked.Load()
	}
	return blocked
}

// receive attaches a link to a source, and gives it credit.
func (p *peer) receive(handle uint32, address string, credit uint32) {
	p.t.Helper()
	p.send(&wire.Attach{Name: "receiver", Handle: handle, Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: address}}})
	expect[*wire.Attach](p)
	p.send(&wire.Flow{IncomingWindow: 1 << 20, Handle: wire.Some(handle), LinkCredit: wire.Some(credit)})
}

func TestOverrunCreditEndsTheLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	p := b.peer()
	credit := p.attachSender(0, targetAt("q"))
	defer b.fillDisk()()
	p.blockPublishing(0)
	for range credit {
		p.transfer(wire.Transfer{}, dataSection("body"))
	}
	p.reported(expect[*wire.Detach](p).Error, wire.TransferLimitExceeded)
}

// lagging is a node's access to the replicated log with the longest possible delay: the node hears
// of other nodes' transactions only when it proposes one itself.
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

func TestLaggingNodeRoutesByTheLatestBindings(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: &lagging{Order: order, proposed: make(chan struct{}, 1)}})
	relay := behind.sender(behind.session(), "")
	want := func(to, outcome string) {
		t.Helper()
		if got := behind.outcomeFor(relay, addressedTo(to)); got != outcome {
			t.Fatalf("%s: got %s, want %s", to, got, outcome)
		}
	}
	current.declare("q", map[string]any{"x-max-length": 2, "x-overflow": "reject-publish"})
	want("/queues/q", "accepted")
	current.check(current.router.Declare(current.ctx, exchange.Declaration{Namespace: "/", Name: "x", Type: exchange.Fanout}))
	want("/exchanges/x", "released")
	current.bind("x", "", "q")
	want("/exchanges/x", "accepted")
	current.bind("amq.fanout", "", "q")
	want("/exchanges/amq.fanout", wire.ResourceLimitExceeded)
	current.check(current.router.Unbind(current.ctx, exchange.Binding{Namespace: "/", Source: "x", Destination: "q"}))
	want("/exchanges/x", "released")
	current.check(current.router.Delete(current.ctx, "/", "x", false))
	want("/exchanges/x", wire.NotFound)
	current.ready("q", 2)
}

func TestMessageInDoubtGetsNoOutcomeAndEndsItsConnection(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	b.declare("q", nil)
	p := b.peer()
	p.attachSender(0, targetAt("/queues/q"))
	order.Cut()
	defer order.Mend()
	p.transfer(wire.Transfer{}, dataSection("in doubt"))
	p.reported(expect[*wire.Close](p).Error, wire.ConnectionForced)
}

// unreachableSchemas is a registry that cannot ask the other nodes.
type unreachableSchemas struct{}

func (unreachableSchemas) Note(topic.Violation) {}

func (unreachableSchemas) Check(string, *topic.SchemaRule) topic.SchemaCheck {
	return func(topic.Contents, bool) ([]byte, error) {
		return nil, &logstore.UnavailableError{Err: errors.New("no majority")}
	}
}

// refusingSchemas is a registry by which no message fits.
type refusingSchemas struct{ unreachableSchemas }

func (refusingSchemas) Check(string, *topic.SchemaRule) topic.SchemaCheck {
	return func(topic.Contents, bool) ([]byte, error) { return nil, &topic.ViolationError{Reason: "it is bad"} }
}

func TestSettledMessageThatIsRefusedWhenReroutedEndsItsLink(t *testing.T) {
	t.Parallel()
	for condition, change := range map[string]func(*broker){
		wire.PreconditionFailed: func(b *broker) { b.bind("x", "", "strict") },
		wire.NotFound:           func(b *broker) { b.check(b.router.Delete(b.ctx, "/", "x", false)) },
	} {
		t.Run(condition, func(t *testing.T) {
			t.Parallel()
			order := logtest.New()
			current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
			seat := order.Node()
			behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: seat})
			behind.topics.AttachSchemas(refusingSchemas{})
			current.declare("lax", nil)
			current.declare("strict", map[string]any{"x-schema-validation": "id", "x-schema-invalid": "refuse"})
			current.check(current.router.Declare(current.ctx, exchange.Declaration{Namespace: "/", Name: "x", Type: exchange.Fanout}))
			current.bind("x", "", "lax")
			behind.check(behind.router.CatchUp(behind.ctx))
			p := behind.peer()
			p.attachSender(0, targetAt("/exchanges/x"))

			seat.Hold()
			defer seat.Release()
			change(current)
			p.transfer(wire.Transfer{Settled: true}, dataSection("bad"))
			seed.Await(t, "the message is routed", func() bool { return behind.server.counts.published.Load() == 1 })
			seat.Release()
			p.reported(expect[*wire.Detach](p).Error, condition)
		})
	}
}

func TestAMessageForAQueueThatAnotherNodeHasDeletedGetsNoOutcome(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	seat := order.Node()
	behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: seat})
	current.declare("q", nil)
	behind.check(behind.router.CatchUp(behind.ctx))
	p := behind.peer()
	p.attachSender(0, targetAt("/queues/q"))

	seat.Hold()
	defer seat.Release()
	_, err := current.queues.Delete(current.ctx, "/", "q", "", false, false)
	current.check(err)
	p.transfer(wire.Transfer{}, dataSection("late"))
	seed.Await(t, "the message is routed", func() bool { return behind.server.counts.published.Load() == 1 })
	seat.Release()
	p.reported(expect[*wire.Detach](p).Error, wire.ResourceDeleted)
	seed.Await(t, "the message is unroutable", func() bool { return behind.server.Stats().Unroutable == 1 })
}

func TestReroutedMessageThatCannotBeJudgedIsNotRejected(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	seat := order.Node()
	behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: seat})
	behind.topics.AttachSchemas(unreachableSchemas{})
	current.declare("lax", nil)
	current.declare("strict", map[string]any{"x-schema-validation": "id"})
	current.bind("amq.fanout", "", "lax")
	behind.check(behind.router.CatchUp(behind.ctx))
	p := behind.peer()
	p.attachSender(0, targetAt("/exchanges/amq.fanout"))

	seat.Hold()
	defer seat.Release()
	current.bind("amq.fanout", "", "strict")
	p.transfer(wire.Transfer{}, dataSection("good"))
	seed.Await(t, "the message is routed", func() bool { return behind.server.counts.published.Load() == 1 })
	seat.Release()
	p.reported(expect[*wire.Close](p).Error, wire.ConnectionForced)
}

// The first delayed message needs a new shard, so it meets the full disk before it is committed.
func TestFullDiskRejectsNoMessage(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	sender, store := b.sender(b.session(), "q"), b.topics.Store()
	defer b.fillDisk()()
	for _, size := range []int{logstore.MaxValue, 1 << 10, 0} {
		for err := error(nil); err == nil; {
			fill := []logstore.Op{logstore.CreateShard(rand.Text()[:8]), logstore.Put("filler", make([]byte, size))}
			_, err = store.Commit(b.ctx, logstore.Txn{Do: fill})
		}
	}
	for err := error(nil); err == nil; {
		_, err = store.Commit(b.ctx, logstore.Txn{Do: []logstore.Op{logstore.CreateShard(rand.Text()[:4])}})
	}
	m := amqp.NewMessage([]byte("job"))
	m.Annotations = amqp.Annotations{"x-opt-delivery-delay": 60_000}
	err := sender.Send(b.ctx, m, nil)
	if closed, ok := errors.AsType[*amqp.ConnError](err); !ok || closed.RemoteErr == nil || closed.RemoteErr.Condition != amqp.ErrCondConnectionForced {
		t.Errorf("got %v, want the end of the connection", err)
	}
}
