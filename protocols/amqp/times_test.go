package amqp

import (
	"context"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

const roundTrip = 10 * time.Millisecond

// distant is a replicated log in which each proposal takes at least roundTrip.
type distant struct{ *logtest.Order }

func (d distant) Propose(ctx context.Context, proposal []byte) error {
	<-time.After(roundTrip)
	return d.Order.Propose(ctx, proposal)
}

func newDistantNode(t *testing.T) *broker {
	return startNode(t, logstore.Options{FS: vfs.NewMem(), Sequencer: distant{logtest.New()}}, queue.Options{Node: "n1", Epoch: 1, Shared: true})
}

// hasTimed checks that n confirms were timed, each at no less than a round trip, and returns the
// sum.
func (b *broker) hasTimed(n uint64) (seconds float64) {
	b.t.Helper()
	got := b.server.ConfirmTimes()
	if got.All != n || got.Seconds < float64(n)*roundTrip.Seconds() {
		b.t.Errorf("%d confirms took %v s, want %d of at least %v", got.All, got.Seconds, n, roundTrip)
	}
	return got.Seconds
}

func TestTimeToAConfirmIncludesRouting(t *testing.T) {
	t.Parallel()
	b := newDistantNode(t)
	a := b.app().confirming()
	a.send("", "nowhere", nil)
	b.hasTimed(1)
	a.send("amq.direct", "nowhere", nil)
	b.hasTimed(2)
}

func TestMessagesOfATransactionAreTimedFromItsCommit(t *testing.T) {
	t.Parallel()
	b := newDistantNode(t)
	a := b.app("in").transacting()
	put(t, a.Channel, "in", "rolled back")
	a.ok(a.TxRollback())
	put(t, a.Channel, "in", "1", "2")
	a.holds("in")
	began := time.Now()
	a.ok(a.TxCommit())
	if waited, timed := time.Since(began), b.hasTimed(2); timed > 2*waited.Seconds() {
		t.Errorf("two messages count for %v s, but their commit took %v", timed, waited)
	}
}
