package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/protocols/kafka/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// redirectQuiet is how long Redirect waits after the last redirected client. It outlasts the
// clients' retry backoff.
const redirectQuiet = time.Second

// Redirect moves clients to the other brokers before Drain. From then on, Produce and Fetch get
// NOT_LEADER_OR_FOLLOWER with the new leader (KIP-951). Options.Brokers must no longer name this
// node. Redirect returns when no more clients arrive, or ctx ends.
func (s *Server) Redirect(ctx context.Context) {
	s.redirect.Do(func() { close(s.redirecting) })
	for s.stats.connections.Load() > 0 {
		select {
		case <-s.redirected:
		case <-time.After(redirectQuiet):
			return
		case <-ctx.Done():
			return
		}
	}
}

// successors returns the brokers that take the clients of a stopping node, or nil if the node still
// serves them.
func (c *connection) successors() *layout {
	select {
	case <-c.server.redirecting:
	default:
		return nil
	}
	l := c.server.layout(c.net)
	if l.has(c.server.opts.NodeID) {
		return nil // The other brokers are stopping too.
	}
	wake(c.server.redirected)
	return l
}

var errCutOff = &unfulfilledError{codeNotLeaderOrFollower, "this broker is cut off from the others"}

// takenOverBy returns the brokers that continue while this node is partitioned from them.
func (s *Server) takenOverBy() []int32 {
	if s.opts.Successors == nil {
		return nil
	}
	return s.opts.Successors()
}

// isCutOff reports whether this node is partitioned and leaves its clients to the other nodes. Its
// errors name no leader, because it knows no later epoch than its clients, so they must request
// metadata.
func (s *Server) isCutOff() bool { return len(s.takenOverBy()) > 0 }

// redirectProduce rejects the partitions of a request, and names their leaders.
func (l *layout) redirectProduce(parts []produced, resp *kmsg.ProduceResponse) {
	for _, p := range parts {
		p.fail(batchErrorf(codeNotLeaderOrFollower, "%v", errDrain))
		p.out.CurrentLeader.LeaderID, p.out.CurrentLeader.LeaderEpoch = l.leader(p.Topic.ID, p.out.Partition), l.epoch
	}
	for _, b := range l.brokers {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{NodeID: b.ID, Host: b.Host, Port: b.Port, Rack: textOrNull(b.Rack)})
	}
}

func (l *layout) fetchLeader(t topic.ID, partition int32) *wire.Leader {
	return &wire.Leader{ID: l.leader(t, partition), Epoch: l.epoch}
}

// endpoints returns the brokers for a fetch response.
func (l *layout) endpoints() []wire.Endpoint {
	all := make([]wire.Endpoint, len(l.brokers))
	for i, b := range l.brokers {
		all[i] = wire.Endpoint(b)
	}
	return all
}

// checkEpoch validates a client's leader epoch (KIP-320), where -1 means none. In a cluster, every
// epoch since the last restore is valid, because all nodes serve all partitions and a new leader
// never truncates the log.
func (s *Server) checkEpoch(known int32) int16 {
	switch current := s.opts.Epochs.Current(); {
	case known == -1 || known >= current && s.isClustered():
	case known < current:
		return codeFencedLeaderEpoch
	case known > current:
		return codeUnknownLeaderEpoch
	}
	return codeNone
}
