package amqp10

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

func TestLeavingWithOutcomesInDoubtIsNotAnsweredInOrder(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]wire.Performative{"detach": &wire.Detach{Closed: true}, "end": &wire.End{}, "close": &wire.Close{}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			order := logtest.New()
			b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
			b.stock("q", 1, nil)
			p := b.peer()
			p.receive(0, "q", 1)
			id := expect[*wire.Transfer](p).DeliveryID.Value
			order.Cut()
			defer order.Mend()
			p.send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, Settled: true, State: wire.State{Kind: wire.Accepted}})
			p.send(leave)
			if name == "close" { // the answer follows the requeues, which wait for the majority
				seed.Await(t, "the link has ended", func() bool { return b.server.Stats().Consumers == 0 })
				order.Mend()
			}
			p.reported(expect[*wire.Close](p).Error, wire.ConnectionForced)
		})
	}
}

func TestCloseOnAFullDiskWaitsOnlyForMessagesThatWereSentSettled(t *testing.T) {
	t.Parallel()
	for _, settled := range []bool{false, true} {
		b := startBroker(t)
		b.declare("q", nil)
		p := b.peer()
		p.attachSender(0, targetAt("q"))
		free := b.fillDisk()
		defer free()
		p.blockPublishing(0)
		p.transfer(wire.Transfer{Settled: settled}, dataSection("last"))
		p.send(&wire.Close{})
		want := int64(0)
		if settled {
			seed.Await(t, "the link has ended", func() bool { return b.server.Stats().Links == 0 })
			free()
			want = 2
		}
		if e := expect[*wire.Close](p).Error; (e == nil) != settled || b.count("q") != want {
			t.Errorf("settled %v: the close has the error %v, and %d messages are stored", settled, e, b.count("q"))
		}
	}
}
