package amqp10

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// holdingUploads returns a broker with the direct queue clicks and the plain queue orders. Its
// uploads wait until the channel is closed.
func holdingUploads(t *testing.T) (*broker, chan<- struct{}) {
	b, uploads := newBroker(t, logstore.Options{FS: vfs.NewMem(), Bucket: buckettest.NewMemory()}), make(chan struct{})
	b.store.StartPacking(logstore.Packing{Permit: func(context.Context) (string, logstore.Condition, error) {
		<-uploads
		return "packs/1/", logstore.KeyAbsent("closed"), nil
	}})
	b.declare("clicks", entries{"x-remote-write": "direct"})
	b.declare("orders", nil)
	return b, uploads
}

func (b *broker) hasUploadedAll() {
	b.t.Helper()
	time.Sleep(time.Second)
	if s := b.store.PackStats(); s.Packs != 1 || s.FallbackBytes > 0 {
		b.t.Errorf("something has waited until the upload was given up: %+v", s)
	}
}

func TestNoRequestHoldsAnotherSessionBehindAnUpload(t *testing.T) {
	t.Parallel()
	type parts struct {
		uploading, other *amqp.Session
		clicks, idle     *amqp.Sender
		management       *managing
	}
	for name, r := range map[string]struct {
		waits bool
		do    func(ctx context.Context, p parts) error
	}{
		"attach": {true, func(ctx context.Context, p parts) error {
			l, err := p.other.NewReceiver(ctx, "clicks", nil)
			if err == nil {
				_, err = l.Receive(ctx, nil)
			}
			return err
		}},
		"management": {true, func(ctx context.Context, p parts) error {
			if err := p.management.send("GET", "/queues/clicks", nil); err != nil {
				return err
			}
			reply, err := p.management.replies.Receive(ctx, nil)
			if err == nil && reply.Value.(entries)["message_count"] != uint64(1) {
				return errors.New("the count leaves out the connection's own message")
			}
			return err
		}},
		"own detach": {true, func(ctx context.Context, p parts) error { return p.clicks.Close(ctx) }},
		"own end":    {true, func(ctx context.Context, p parts) error { return p.uploading.Close(ctx) }},
		"detach":     {false, func(ctx context.Context, p parts) error { return p.idle.Close(ctx) }},
		"end":        {false, func(ctx context.Context, p parts) error { return p.other.Close(ctx) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, uploads := holdingUploads(t)
			conn, err := amqp.NewConn(b.ctx, b.socket(), &amqp.ConnOptions{SASLType: amqp.SASLTypePlain("guest", "guest")})
			b.check(err)
			defer conn.Close()
			p := parts{uploading: b.begin(conn), other: b.begin(conn), management: b.managing(conn, 1)}
			p.clicks, p.idle = b.sender(p.uploading, "clicks"), b.sender(p.other, "orders")
			orders := b.sender(b.begin(conn), "orders")
			_, err = p.clicks.SendWithReceipt(b.ctx, amqp.NewMessage(make([]byte, 5000)), nil)
			b.check(err)
			time.Sleep(time.Second)

			answer := make(chan error, 1)
			go func() { answer <- r.do(b.ctx, p) }()
			time.Sleep(time.Second)
			b.check(orders.Send(b.ctx, amqp.NewMessage([]byte("tea")), nil))
			if (len(answer) == 0) != r.waits {
				t.Errorf("%s: the request has %d answers during the upload", name, len(answer))
			}
			close(uploads)
			if err := <-answer; err != nil {
				t.Errorf("%s: %v", name, err)
			}
			b.hasUploadedAll()
		})
	}
}

func TestFlowsStayBehindAnAttachThatWaitsForAnUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testFlowsStayBehindAnAttach)
}

func testFlowsStayBehindAnAttach(t *testing.T) {
	b, uploads := holdingUploads(t)
	w := worker{b.peer()}
	const toClicks, toOrders = 7, 8
	w.attachSender(toCoordinator, &wire.Target{Coordinator: true})
	w.attachSender(toOrders, targetAt("orders"))
	second := func(f wire.Performative) { w.raw(wire.AppendFrame(nil, 1, f)) }
	second(&wire.Begin{IncomingWindow: 100, OutgoingWindow: 100, HandleMax: 10})
	second(&wire.Attach{Name: "clicks", Handle: toClicks, SendMode: wire.SendMixed, Target: targetAt("clicks"), InitialDeliveryCount: wire.Some(0)})
	expect[*wire.Begin](w.peer)
	expect[*wire.Attach](w.peer)
	expect[*wire.Flow](w.peer)
	frame, mark := wire.BeginFrame(nil, wire.FrameAMQP, 1)
	frame = (&wire.Transfer{Handle: toClicks, DeliveryID: wire.Some(0), Settled: true}).AppendTo(frame)
	w.raw(wire.EndFrame(append(frame, dataSection(string(make([]byte, 5000)))...), mark, 0))
	time.Sleep(time.Second)
	second(&wire.Attach{Name: "reader", Handle: 1, Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Address: "clicks"}}})
	second(&wire.Flow{IncomingWindow: 100, OutgoingWindow: 100, Handle: wire.Some(1), LinkCredit: wire.Some(1)})

	// The first session's transaction waits neither for the attach nor for the upload.
	id := w.declareTxn()
	w.transfer(wire.Transfer{Handle: toOrders, Settled: true, State: wire.State{TxnID: id}}, dataSection("tea"))
	if s := w.discharge(id, false); s.Kind != wire.Accepted {
		t.Fatalf("the commit is %+v", s.Error)
	}
	b.ready("orders", 1)
	close(uploads)
	expect[*wire.Attach](w.peer)
	expect[*wire.Transfer](w.peer)
	b.hasUploadedAll()
}
