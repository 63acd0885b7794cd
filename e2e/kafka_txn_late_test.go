package e2e

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// A commit that the network has held up may reach a node that was the coordinator once.
func TestOnlyTheCoordinatorEndsATransaction(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	var asks []kmsg.Requestor
	for _, b := range c.Nodes {
		asks = append(asks, client.Kafka(t, b).SeedBrokers()[0])
	}
	must(t, harness.Await(2*patience, "all nodes but one to refuse", func() error {
		var answers []error
		refused, served := 0, 0
		for _, node := range asks {
			resp, err := node.Request(t.Context(), &kmsg.EndTxnRequest{TransactionalID: "a", Commit: true})
			if err != nil {
				return err
			}
			err = kerr.ErrorForCode(resp.(*kmsg.EndTxnResponse).ErrorCode)
			answers = append(answers, err)
			switch {
			case errors.Is(err, kerr.NotCoordinator):
				refused++
			case errors.Is(err, kerr.InvalidProducerIDMapping):
				served++
			}
		}
		if refused != 2 || served != 1 {
			return fmt.Errorf("the nodes answer %v", answers)
		}
		return nil
	}))
}
