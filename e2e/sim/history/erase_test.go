package history

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestErasureLosesNoLiveMessageInAPowerLoss(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	expectCounted(t, 1, "for 12s; set storage.erase_after=10s; queue a; write a amqp; read a share; "+
		"topic b; write b kafka-txn; read b consumer; 3500ms+500ms power n1; 8s+1s kill n1")
}
