package amqp10

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// The links of a worker.
const toCoordinator, toOut, fromIn = 0, 1, 2

// worker is a peer that moves messages from the queue "in" to "out" in transactions. go-amqp has no
// transactions; the conformance clients test them with Qpid JMS.
type worker struct{ *peer }

func startWorker(t *testing.T, outArguments map[string]any) worker {
	b := startBroker(t)
	b.declare("in", nil)
	b.declare("out", outArguments)
	b.check(b.sender(b.session(), "in").Send(b.ctx, amqp.NewMessage([]byte("job")), nil))
	w := worker{b.peer()}
	w.attachSender(toCoordinator, &wire.Target{Coordinator: true})
	w.attachSender(toOut, targetAt("out"))
	return w
}

func (w worker) request(code uint64, fields []byte) wire.State {
	w.t.Helper()
	b, mark := amqptype.Begin(amqptype.AppendDescriptor(amqptype.AppendDescriptor(nil, 0x77), code))
	id := w.transfer(wire.Transfer{Handle: toCoordinator}, amqptype.EndList(append(b, fields...), mark))
	for {
		if d := expect[*wire.Disposition](w.peer); d.Role == wire.Receiver && d.First == id {
			return d.State
		}
	}
}

func (w worker) declareTxn() []byte { return w.request(codeDeclare, nil).TxnID }

func (w worker) discharge(id []byte, fails bool) wire.State {
	return w.request(codeDischarge, amqptype.AppendBool(amqptype.AppendBinary(nil, id), fails))
}

func (w worker) publishIn(id, payload []byte) wire.State {
	w.transfer(wire.Transfer{Handle: toOut, State: wire.State{TxnID: id}}, payload)
	return expect[*wire.Disposition](w.peer).State
}

// work accepts the job, and publishes two results, in a new transaction.
func (w worker) work() (id []byte) {
	w.t.Helper()
	id = w.declareTxn()
	w.receive(fromIn, "in", 1)
	job := expect[*wire.Transfer](w.peer).DeliveryID.Value
	w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Accepted, TxnID: id}})
	for range 2 {
		if s := w.publishIn(id, dataSection("result")); s.Kind != wire.Accepted || string(s.TxnID) != string(id) {
			w.t.Fatalf("the state of a result is %+v", s)
		}
	}
	return id
}

// isUndone checks that the job waits again, and that there is no result.
func (w worker) isUndone() {
	w.t.Helper()
	w.ready("in", 1)
	w.ready("out", 0)
}

func TestCommitPublishesAndSettlesDurably(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	id := w.work()
	w.send(&wire.Detach{Handle: fromIn, Closed: true}) // JMS may close its consumer before the commit
	expect[*wire.Detach](w.peer)
	if before := w.afterPowerCut(); before.count("in") != 1 || before.count("out") != 0 {
		t.Error("an open transaction has taken effect")
	}
	if s := w.discharge(id, false); s.Kind != wire.Accepted {
		t.Fatalf("the commit is %+v", s.Error)
	}
	if after := w.afterPowerCut(); after.count("in") != 0 || after.count("out") != 2 {
		t.Error("the commit is not on disk")
	}
	w.reported(w.discharge(id, false).Error, unknownTransaction)
	w.reported(w.publishIn(id, dataSection("late")).Error, unknownTransaction)
}

func TestCommitStoresItsFailuresDurably(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	w.stock("poison", 1, map[string]any{"x-queue-type": "quorum"})
	w.receive(fromIn, "poison", 0)
	const failures = 2 // a delivery that the power cut interrupts would count as one, too
	for attempt := range uint32(failures) {
		job, _ := w.grant(attempt)
		id := w.declareTxn()
		w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Modified, DeliveryFailed: true, TxnID: id}})
		if s := w.discharge(id, false); s.Kind != wire.Accepted {
			t.Fatalf("the commit is %+v", s.Error)
		}
	}
	r, err := w.afterPowerCut().session().NewReceiver(w.ctx, "poison", nil)
	w.check(err)
	if m, err := r.Receive(w.ctx, nil); err != nil || m.Header.DeliveryCount != failures {
		t.Errorf("got %+v, %v", m.Header, err)
	}
}

func TestRollbackCountsAsAFailedDelivery(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	if s := w.discharge(w.work(), true); s.Kind != wire.Accepted {
		t.Fatalf("the rollback is %+v", s.Error)
	}
	w.isUndone()
	r, err := w.session().NewReceiver(w.ctx, "in", nil)
	w.check(err)
	if m, err := r.Receive(w.ctx, nil); err != nil || m.Header.DeliveryCount != 1 {
		t.Errorf("got %+v, %v", m.Header, err)
	}
}

func TestTransactionEndsWithItsLinkSessionOrConnection(t *testing.T) {
	t.Parallel()
	for _, last := range []wire.Performative{&wire.Detach{Handle: toCoordinator, Closed: true}, &wire.End{}, &wire.Close{}, nil} {
		w := startWorker(t, nil)
		if w.work(); last != nil {
			w.send(last)
		} else {
			w.sock.Close()
		}
		w.isUndone()
		w.sock.Close()
	}
}

func TestFullQueueRollsTheWholeTransactionBack(t *testing.T) {
	t.Parallel()
	w := startWorker(t, map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	e := w.discharge(w.work(), false).Error
	if w.reported(e, rolledBack); !strings.Contains(e.Description, "'out'") {
		t.Errorf("%v does not name the queue", e)
	}
	w.isUndone()
}

func TestDeletedQueueRollsTheWholeTransactionBack(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	id := w.work()
	_, err := w.queues.Delete(w.ctx, "/", "out", "", false, false)
	w.check(err)
	w.reported(expect[*wire.Detach](w.peer).Error, wire.ResourceDeleted)
	w.reported(w.discharge(id, false).Error, rolledBack)
	w.ready("in", 1)
}

func TestRejectedMessageDoomsItsTransaction(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	id := w.work()
	w.reported(w.publishIn(id, []byte("no section")).Error, wire.DecodeError)
	w.reported(w.discharge(id, false).Error, rolledBack)
	w.isUndone()
}

func TestCoordinatorRefusesXAAndEndlessTransactions(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	e := w.request(codeDeclare, amqptype.AppendBinary(nil, []byte("global id"))).Error
	if w.reported(e, wire.NotImplemented); !strings.Contains(e.Description, "XA") {
		t.Errorf("%v does not name XA", e)
	}
	for range transactionsMax {
		w.declareTxn()
	}
	w.reported(w.request(codeDeclare, nil).Error, wire.ResourceLimitExceeded)
}

func TestLinksAreListed(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	w.work()
	for _, c := range w.clients.Clients() {
		if about := c.About(); about.Name != "peer" || about.Container != "peer" {
			continue
		}
		s := c.Channels()[0]
		if len(s.Links) != 3 || !s.Transactional || s.Unacknowledged != 1 {
			t.Fatalf("the session is %+v", s)
		}
		if out, in := s.Links[toOut], s.Links[fromIn]; out.Address != "out" || out.Receives || out.DeliveryCount != 2 ||
			out.Credit != firstCredit-2 || in.Address != "in" || !in.Receives || in.DeliveryCount != 1 {
			t.Errorf("the links are %+v", s.Links)
		}
		return
	}
	t.Error("the connection is not listed")
}

// settleIn accepts a delivery within a transaction.
func (w worker) settleIn(id []byte, delivery uint32) {
	w.send(&wire.Disposition{Role: wire.Receiver, First: delivery, Last: delivery, Settled: true, State: wire.State{Kind: wire.Accepted, TxnID: id}})
}

// sentTo returns a message with the property to.
func (w worker) sentTo(address string, annotations amqp.Annotations) []byte {
	m := addressedTo(address)
	m.Annotations = annotations
	payload, err := m.MarshalBinary()
	w.check(err)
	return payload
}

func TestOnlyAMessageForATopicCommitsWithoutAQueue(t *testing.T) {
	t.Parallel()
	const relay = 3
	asTopic := amqp.Annotations{"x-opt-jms-dest": int8(jmsTopic)}
	for _, c := range []struct {
		to          string
		annotations amqp.Annotations
		commits     bool
	}{
		{"/queues/missing", nil, false},
		{"/exchanges/amq.direct/unbound", nil, false},
		{"/exchanges/amq.direct/unbound-later", nil, false},
		{"nobody.listens", asTopic, true},
	} {
		w := startWorker(t, nil)
		w.bind("amq.direct", "unbound-later", "out")
		w.attachSender(relay, &wire.Target{})
		id := w.work()
		w.transfer(wire.Transfer{Handle: relay, State: wire.State{TxnID: id}}, w.sentTo(c.to, c.annotations))
		expect[*wire.Disposition](w.peer)
		w.check(w.router.Unbind(w.ctx, exchange.Binding{Namespace: "/", Source: "amq.direct", Key: "unbound-later", Destination: "out"}))
		if e := w.discharge(id, false).Error; c.commits {
			w.ready("out", 2)
		} else {
			w.reported(e, rolledBack)
			w.isUndone()
		}
	}
}

func TestCommitFailsIfItsDeliveryHasGoneBack(t *testing.T) {
	t.Parallel()
	for name, giveBack := range map[string]func(w worker, job uint32){
		"consumer timeout": func(w worker, _ uint32) {
			seed.Await(w.t, "the link is detached", func() bool {
				_, err := w.queues.Sweep(w.ctx)
				w.check(err)
				return w.server.Stats().Consumers == 0
			})
			expect[*wire.Detach](w.peer)
		},
		"detach": func(w worker, _ uint32) {
			w.send(&wire.Detach{Handle: fromIn, Closed: true})
			expect[*wire.Detach](w.peer)
		},
		"rollback": func(w worker, job uint32) {
			id := w.declareTxn()
			w.settleIn(id, job)
			w.discharge(id, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := startWorker(t, nil)
			w.stock("slow", 1, map[string]any{"x-consumer-timeout": 1})
			w.receive(fromIn, "slow", 1)
			job := expect[*wire.Transfer](w.peer).DeliveryID.Value
			giveBack(w, job)
			id := w.declareTxn()
			w.publishIn(id, dataSection("result"))
			w.settleIn(id, job)
			w.reported(w.discharge(id, false).Error, rolledBack)
			w.ready("slow", 1)
			w.ready("out", 0)
		})
	}
}

func TestWorkThatIsLostWithALinkOrSessionRollsBack(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(w worker, id []byte){
		"detached link": func(w worker, id []byte) {
			w.transfer(wire.Transfer{Handle: toOut, Settled: true}, []byte("no section"))
			expect[*wire.Detach](w.peer)
			w.transfer(wire.Transfer{Handle: toOut, State: wire.State{TxnID: id}}, dataSection("result"))
		},
		"ended session": func(w worker, id []byte) {
			w.raw(wire.AppendFrame(nil, 1, &wire.Begin{}))
			expect[*wire.Begin](w.peer)
			w.raw(wire.AppendFrame(nil, 1, &wire.Detach{Handle: 7}))
			expect[*wire.End](w.peer)
			w.raw(wire.AppendFrame(nil, 1, &wire.Transfer{State: wire.State{TxnID: id}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := startWorker(t, nil)
			id := w.work()
			lose(w, id)
			w.reported(w.discharge(id, false).Error, rolledBack)
			w.isUndone()
		})
	}
}

// grant gives the worker's receiver one more credit after so many deliveries, and returns the id
// and the message that it gets.
func (w worker) grant(count uint32) (uint32, *amqp.Message) {
	w.t.Helper()
	w.send(&wire.Flow{IncomingWindow: 1 << 20, Handle: wire.Some(fromIn), DeliveryCount: wire.Some(count), LinkCredit: wire.Some(1)})
	id, m := expect[*wire.Transfer](w.peer).DeliveryID.Value, new(amqp.Message)
	w.check(m.UnmarshalBinary(w.payload))
	return id, m
}

func TestFailedCommitsEndAtTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	w := startWorker(t, map[string]any{"x-max-length": 0, "x-overflow": "reject-publish"})
	w.declare("dead", nil)
	w.stock("poison", 1, map[string]any{"x-queue-type": "quorum", "x-delivery-limit": 2, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	w.receive(fromIn, "poison", 0)
	for attempt := range uint32(3) {
		job, m := w.grant(attempt)
		if m.Header.DeliveryCount != attempt {
			t.Fatalf("attempt %d has the delivery-count %d", attempt, m.Header.DeliveryCount)
		}
		id := w.declareTxn()
		w.settleIn(id, job)
		w.publishIn(id, dataSection("result"))
		w.reported(w.discharge(id, false).Error, rolledBack)
	}
	w.ready("dead", 1)
}

func TestRollbackRewindsAStream(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	w.declare("events", map[string]any{"x-queue-type": "stream"})
	w.receive(fromIn, "events", 0)
	for _, body := range []string{"a", "b", "c", "d"} {
		w.enqueue("events", body)
	}
	var count uint32
	next := func(body string, failed uint32) uint32 {
		t.Helper()
		id, m := w.grant(count)
		count++
		if string(m.GetData()) != body || m.Header.DeliveryCount != failed {
			t.Fatalf("got %q with the delivery-count %d, want %q with %d", m.GetData(), m.Header.DeliveryCount, body, failed)
		}
		return id
	}
	id := w.declareTxn()
	w.settleIn(id, next("a", 0))
	if e := w.discharge(id, false).Error; e != nil {
		t.Fatal(e)
	}
	id = w.declareTxn()
	w.settleIn(id, next("b", 0))
	prefetched := next("c", 0)
	w.discharge(id, true)
	id = w.declareTxn()
	w.settleIn(id, prefetched)
	if w.discharge(id, false).Error == nil {
		t.Error("a transaction has settled a message that will come again")
	}
	next("b", 1)
	next("c", 0)
	next("d", 0)
}

func TestRollbackWithdrawsAStreamsMessagesThatWaitForTheWindow(t *testing.T) {
	t.Parallel()
	w := worker{startBroker(t).connect()}
	w.frameMax = 1024
	w.open().attachSender(toCoordinator, &wire.Target{Coordinator: true})
	w.declare("events", map[string]any{"x-queue-type": "stream"})
	w.receive(fromIn, "events", 0)
	for _, body := range []string{"a", strings.Repeat("b", 1200), "c"} { // b takes two frames
		w.enqueue("events", body)
	}
	first, _ := w.grant(0)
	id := w.declareTxn()
	w.settleIn(id, first)

	// The window has room for as many frames as the link has credit, so the last message stalls.
	w.send(&wire.Flow{NextIncomingID: wire.Some(1), IncomingWindow: 2, Handle: wire.Some(fromIn), DeliveryCount: wire.Some(1), LinkCredit: wire.Some(2)})
	for expect[*wire.Transfer](w.peer).More {
	}
	w.discharge(id, true)
	w.send(&wire.Flow{NextIncomingID: wire.Some(3), IncomingWindow: 100})
	expect[*wire.Transfer](w.peer)
	var m amqp.Message
	if w.check(m.UnmarshalBinary(w.payload)); string(m.GetData()) != "a" {
		t.Errorf("the first message after the rollback is %q, want a", m.GetData())
	}
}

func TestTheSessionsOfAConnectionShareTheLimitOfStreamedDeliveries(t *testing.T) {
	var streamed atomic.Int64
	first, second := ledger{streamed: &streamed}, ledger{streamed: &streamed}
	enter := func(g *ledger) {
		g.nextID()
		g.enter(unsettled{consumer: new(consumer)}, 2)
	}
	enter(&first)
	enter(&first)
	enter(&second)
	first.take(nil, 0, 0)
	enter(&second)
	if first.hasSkipped(0, 1) || !second.hasSkipped(0, 1) || second.hasSkipped(1, 1) || len(second.entries) != 1 || streamed.Load() != 2 {
		t.Errorf("the ledgers are %+v and %+v, with %d messages", first, second, streamed.Load())
	}
}

func TestLedgerRemembersReturnedDeliveriesWithinABound(t *testing.T) {
	g := ledger{sent: 4 * returnedMax}
	for n := int64(0); n < g.sent; n += 2 {
		g.noteReturned([]unsettled{{number: n}})
	}
	for id := range uint32(g.sent) {
		if got := g.hasReturned(id, id); id%2 == 0 && !got || id%2 == 1 && id > 2*returnedMax && got {
			t.Fatalf("delivery %d counts as returned: %v", id, got)
		}
	}
	if len(g.returned) > returnedMax {
		t.Errorf("%d ranges are kept", len(g.returned))
	}
}
