package amqp10

import (
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

func TestAClusterGathersOutcomesUntilAClientWaits(t *testing.T) {
	t.Parallel()
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: logtest.New()})
	b.tune(func() { b.server.batchAcksFor = time.Hour })
	b.stock("q", 3, nil)
	r := b.receiverOn(b.session(), "q", amqp.ReceiverOptions{Credit: 1})
	for i := range 3 {
		b.check(r.AcceptMessage(b.ctx, b.expectBody(r, i)))
	}
	if n := b.server.counts.settleCommits.Load(); n != 0 {
		t.Errorf("%d commits before the client waited for one", n)
	}
	b.check(r.Close(b.ctx))
	if commits, acks := b.server.counts.settleCommits.Load(), b.server.counts.acknowledged.Load(); commits != 1 || acks != 3 {
		t.Errorf("%d commits of %d outcomes, want one of three", commits, acks)
	}
}

func TestASendersWindowSharesOneCommit(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	b.tune(func() { b.server.refillPatience = func(time.Duration) time.Duration { return time.Hour } })
	b.declare("q", nil)
	p := b.peer()
	p.attachSender(0, targetAt("q"))
	awaitWaiting := func(want int) {
		seed.Await(t, "the messages are gathered", func() bool {
			n := 0
			b.server.roster.Each(func(c *connection) { n += c.publisher.Waiting() })
			return n == want
		})
	}
	order.Hold()
	p.transfer(wire.Transfer{}, dataSection("first"))
	seed.Await(t, "the first message is read", func() bool { return b.server.Stats().Published == 1 })
	awaitWaiting(0)
	for range 3 {
		p.transfer(wire.Transfer{}, dataSection("window"))
	}
	awaitWaiting(3)
	order.Mend()
	expect[*wire.Disposition](p)
	p.transfer(wire.Transfer{}, dataSection("refill"))
	if d := expect[*wire.Disposition](p); d.First != 1 || d.Last != 4 {
		t.Errorf("the second commit has the deliveries %d to %d, want 1 to 4", d.First, d.Last)
	}
}

func TestAlternatingOutcomesShareTheirCommits(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	var held [20]*amqp.Message
	b.stock("q", len(held), nil)
	s := b.session()
	r := b.receiverOn(s, "q", amqp.ReceiverOptions{Credit: int32(len(held))})
	for i := range held {
		held[i] = b.expectBody(r, i)
	}
	order.Hold()
	defer order.Release()
	for i := 0; i < len(held); i += 2 {
		b.check(r.RejectMessage(b.ctx, held[i], nil))
		b.check(r.AcceptMessage(b.ctx, held[i+1]))
	}
	_, err := s.NewSender(b.ctx, "", nil) // its answer shows that the outcomes have been read
	b.check(err)
	order.Release()
	b.check(r.Close(b.ctx))
	counts := &b.server.counts
	if commits, acks, rejects := counts.settleCommits.Load(), counts.acknowledged.Load(), counts.rejected.Load(); commits > 4 || acks != 10 || rejects != 10 {
		t.Errorf("%d commits of %d accepted and %d rejected messages", commits, acks, rejects)
	}
}
