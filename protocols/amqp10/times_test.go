package amqp10

import (
	"context"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const roundTrip = 10 * time.Millisecond

// distant is a replicated log in which each proposal takes at least roundTrip.
type distant struct{ *logtest.Order }

func (d distant) Propose(ctx context.Context, proposal []byte) error {
	<-time.After(roundTrip)
	return d.Order.Propose(ctx, proposal)
}

func TestAllOutcomesButRejectionsAreTimed(t *testing.T) {
	t.Parallel()
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: distant{logtest.New()}})
	b.declare("q", map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	relay := b.sender(b.session(), "")
	for _, step := range []struct {
		to    string
		timed uint64
	}{{"/queues/none", 1}, {"/exchanges/amq.fanout", 2}, {"/queues/q", 3}, {"/queues/q", 3}} {
		outcome := b.outcomeFor(relay, addressedTo(step.to))
		if got := b.server.ConfirmTimes(); got.All != step.timed || got.Seconds < float64(got.All)*roundTrip.Seconds() {
			t.Errorf("%s is %s, and %d outcomes took %v s; want %d", step.to, outcome, got.All, got.Seconds, step.timed)
		}
	}
}

func TestMessagesOfATransactionAreTimedFromItsDischarge(t *testing.T) {
	t.Parallel()
	w := startWorker(t, nil)
	before := w.server.ConfirmTimes()
	id := w.work()
	began := time.Now()
	w.discharge(id, false)
	waited, after := time.Since(began), w.server.ConfirmTimes()
	if n, seconds := after.All-before.All, after.Seconds-before.Seconds; n != 2 || seconds > 2*waited.Seconds() {
		t.Errorf("%d messages count for %v s, but the commit of two took %v", n, seconds, waited)
	}
}
