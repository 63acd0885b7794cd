package history

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// The first freeze makes the other nodes revoke offers, and the second makes them expire the node.
func TestAConfirmedAckHoldsWhileNodesAreFrozen(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	const clients = "write a amqp; read a amqp; read a amqp; read a amqp"
	expectCounted(t, 3, "for 25s; steady; queue a; "+clients+"; 2s+2s pause answering; 6s+16s pause reading", "settled", "dealt")
}
