package e2e

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestKafkaToolsSeeTheQuorumOfThreeNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	cl, req := client.Kafka(t, c.Nodes[1]), kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	await(t, "three voters that have the whole log", func() error {
		resp, err := req.RequestWith(t.Context(), cl)
		if err != nil {
			return err
		}
		q, current, leads := resp.Topics[0].Partitions[0], 0, false
		for _, v := range q.CurrentVoters {
			if leads = leads || v.ReplicaID == q.LeaderID; v.LogEndOffset == q.HighWatermark {
				current++
			}
		}
		if q.ErrorCode != 0 || q.HighWatermark <= 0 || current != 3 || !leads {
			return fmt.Errorf("the quorum is %+v", q)
		}
		return nil
	})
}
