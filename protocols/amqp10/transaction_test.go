package amqp10

import (
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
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
	w.told(w.discharge(id, false).Error, unknownTransaction)
	w.told(w.publishIn(id, dataSection("late")).Error, unknownTransaction)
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
	if w.told(e, rolledBack); !strings.Contains(e.Description, "'out'") {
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
	w.told(w.discharge(id, false).Error, rolledBack)
	w.ready("in", 1)
}

func TestRejectedMessageDoomsItsTransaction(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	id := w.work()
	w.told(w.publishIn(id, []byte("no section")).Error, wire.DecodeError)
	w.told(w.discharge(id, false).Error, rolledBack)
	w.isUndone()
}

func TestCoordinatorRefusesXAAndEndlessTransactions(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	e := w.request(codeDeclare, amqptype.AppendBinary(nil, []byte("global id"))).Error
	if w.told(e, wire.NotImplemented); !strings.Contains(e.Description, "XA") {
		t.Errorf("%v does not name XA", e)
	}
	for range transactionsMax {
		w.declareTxn()
	}
	w.told(w.request(codeDeclare, nil).Error, wire.ResourceLimitExceeded)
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
