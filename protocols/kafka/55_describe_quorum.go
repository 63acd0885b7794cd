package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeQuorum (55): v0 to v2. v1 adds times (KIP-836), v2 the addresses of the nodes (KIP-853).

// metadataTopic is Kafka's name for the log of its controllers.
const metadataTopic = "__cluster_metadata"

// Quorum is the state of the replicated log, which Kafka's tools know as the metadata quorum.
type Quorum struct {
	Leader int32
	End    int64 // the end of the replicated log
	Voters []Voter
}

// Voter is a member of the cluster, alive or not.
type Voter struct {
	ID      int32
	End     int64 // the member's position in the replicated log
	HeardAt int64 // Unix ms
}

// quorum returns the state of the cluster. A single node is its only voter.
func (s *Server) quorum(ctx context.Context) (Quorum, error) {
	if s.opts.Quorum != nil {
		return s.opts.Quorum(ctx)
	}
	self := Voter{s.opts.NodeID, int64(s.opts.Store.DurableSeq()), s.opts.Now().UnixMilli()}
	return Quorum{self.ID, self.End, []Voter{self}}, nil
}

// describeQuorum responds with the cluster's members and their positions in the replicated log.
func (c *call) describeQuorum() {
	req := c.req.(*kmsg.DescribeQuorumRequest)
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	if len(req.Topics) != 1 || req.Topics[0].Topic != metadataTopic || len(req.Topics[0].Partitions) != 1 || req.Topics[0].Partitions[0].Partition != 0 {
		resp.ErrorCode, resp.ErrorMessage = codeUnknownTopicOrPartition, textOrNull("only partition 0 of "+metadataTopic+" has a quorum")
		c.respond(resp)
		return
	}
	c.conn.work.Go(func() {
		q, err := c.server.quorum(c.conn.ctx)
		out := kmsg.DescribeQuorumResponseTopicPartition{LeaderID: q.Leader, LeaderEpoch: c.server.opts.LeaderEpoch(), HighWatermark: q.End}
		if err != nil {
			out.ErrorCode, out.ErrorMessage = codeNotLeaderOrFollower, errorMessage(err)
		}
		for _, v := range q.Voters {
			state := kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
				ReplicaID: v.ID, LogEndOffset: v.End, LastFetchTimestamp: v.HeardAt, LastCaughtUpTimestamp: -1,
			}
			if v.End >= q.End {
				state.LastCaughtUpTimestamp = v.HeardAt
			}
			out.CurrentVoters = append(out.CurrentVoters, state)
		}
		resp.Topics = []kmsg.DescribeQuorumResponseTopic{{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumResponseTopicPartition{out}}}
		for _, b := range c.server.brokers(c.conn.net) {
			listener := kmsg.DescribeQuorumResponseNodeListener{Name: "PLAINTEXT", Host: b.Host, Port: uint16(b.Port)}
			resp.Nodes = append(resp.Nodes, kmsg.DescribeQuorumResponseNode{NodeID: b.ID, Listeners: []kmsg.DescribeQuorumResponseNodeListener{listener}})
		}
		c.respond(resp)
	})
}
