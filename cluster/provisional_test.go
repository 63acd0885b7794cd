package cluster

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestOffersThatAreNotTakenAreClosed(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	url := outsideServer(t)
	asking, _ := mustJoin(t, url, "n1", t.TempDir())
	giving, _ := mustJoin(t, url, "n2", t.TempDir())
	copies := &giving.p.copies
	pieces, err := asking.p.b.nc.SubscribeSync(asking.o.subject("piece.n2"))
	must(t, err)
	// The test asks only once, so the server must have the other node's subscription by then.
	must(t, giving.p.b.nc.FlushWithContext(limited(t)))
	if o, err := asking.askForCopy(t.Context(), "", -time.Second); err == nil {
		t.Fatalf("the offer of node '%s' has come in no time", o.Node)
	}
	if _, err := pieces.NextMsgWithContext(limited(t)); err != nil {
		t.Fatalf("the late offer is not declined: %v", err)
	}
	seed.Await(t, "the copy is closed", func() bool { return copies.held() == 0 })
}
