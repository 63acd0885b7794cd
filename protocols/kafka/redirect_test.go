package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// withdrawFirst takes node 0 out of the brokers, and has it redirect its clients.
func (c *cluster) withdrawFirst() {
	c.mu.Lock()
	c.live = c.live[1:]
	c.mu.Unlock()
	c.epoch.Add(1)
	c.t.Cleanup(c.nodes[0].stop)
	c.nodes[0].server.Redirect(c.t.Context())
}

func TestStoppingNodeNamesTheNewLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2)
	tp := c.topic("events", 1)
	r, successor := c.nodes[0].dial(), c.brokers()[1]
	waiting := fetchRequest(16, tp, 0)
	waiting.MinBytes, waiting.MaxWaitMillis = 1, 3_600_000
	sent := r.send(waiting)
	seed.Await(t, "the fetch waits", func() bool { return c.nodes[0].server.stats.fetchesWaited.Load() == 1 })
	c.withdrawFirst()
	if p := r.receive(waiting, sent).(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != codeNotLeaderOrFollower {
		t.Errorf("the waiting fetch got %+v", p)
	}
	for v := int16(4); v <= 18; v++ {
		resp := r.ask(fetchRequest(v, tp, 0)).(*kmsg.FetchResponse)
		p := resp.Topics[0].Partitions[0]
		if p.ErrorCode != codeNotLeaderOrFollower || (v >= 16) != (p.CurrentLeader.LeaderID == 1 && p.CurrentLeader.LeaderEpoch == 1) {
			t.Errorf("Fetch v%d: %+v", v, p)
		}
		if b := resp.Brokers; v >= 16 && (len(b) != 1 || (Broker{b[0].NodeID, b[0].Host, b[0].Port, text(b[0].Rack)}) != successor) {
			t.Errorf("Fetch v%d names the brokers %+v", v, b)
		}
	}
	resp := r.ask(produceRequest(10, tp, 0, -1, batchOf(t, nil, "refused"))).(*kmsg.ProduceResponse)
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != codeNotLeaderOrFollower || p.CurrentLeader.LeaderID != 1 || p.CurrentLeader.LeaderEpoch != 1 ||
		len(resp.Brokers) != 1 || resp.Brokers[0].Port != successor.Port {
		t.Errorf("Produce: %+v", resp)
	}

	// A producer that wants no answer cannot be redirected, so its records are stored.
	r.send(produceRequest(10, tp, 0, 0, batchOf(t, nil, "unanswered")))
	if p := r.ask(metadataRequest(12, false, tp.Name)).(*kmsg.MetadataResponse).Topics[0].Partitions[0]; p.Leader != 1 || p.LeaderEpoch != 1 {
		t.Errorf("Metadata: %+v", p)
	}
	c.caughtUp(c.nodes[1])
	for epoch := range int32(3) { // The client may be behind this node, or ahead of it.
		req := fetchRequest(16, tp, 0)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
		p := c.nodes[1].dial().ask(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got := valuesOf(recordsOf(t, p.RecordBatches)); len(got) != 1 || got[0] != "unanswered" {
			t.Errorf("a fetch in epoch %d got %q and error %d", epoch, got, p.ErrorCode)
		}
	}
}

func TestLastNodeServesUntilItDrains(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	tp := c.topic("events", 1)
	c.nodes[0].server.Redirect(t.Context())
	c.nodes[0].dial().mustProduce(tp, "stored")
}

func TestNodeThatIsCutOffSendsItsClientsToTheOthers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	tp, r := c.topic("events", 1), c.nodes[0].dial()
	r.mustProduce(tp, "old")
	r.fetch(tp, 0) // a new reader would be refused at the end
	c.nodes[0].seat.Isolate(errNoMajority)
	if p := r.fetch(tp, 1); p.ErrorCode != codeNone {
		t.Errorf("a node that still names itself answers a fetch at the end with error %d", p.ErrorCode)
	}
	c.nodes[0].isCutOff.Store(true)

	if got := valuesOf(recordsOf(t, r.fetch(tp, 0).RecordBatches)); len(got) != 1 {
		t.Errorf("the node has one record, and gives %q", got)
	}
	for offset := int64(1); offset <= 2; offset++ {
		req := fetchRequest(16, tp, offset)
		req.MinBytes, req.MaxWaitMillis = 1, 3_600_000
		p := r.ask(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if p.ErrorCode != codeNotLeaderOrFollower || p.CurrentLeader.LeaderID != -1 || p.HighWatermark != -1 || p.LastStableOffset != -1 {
			t.Errorf("Fetch at offset %d: %+v", offset, p)
		}
	}
	resp := r.ask(produceRequest(10, tp, 0, -1, batchOf(t, nil, "refused"))).(*kmsg.ProduceResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != codeNotLeaderOrFollower || p.CurrentLeader.LeaderID != -1 {
		t.Errorf("Produce: %+v", p)
	}
	began := time.Now()
	ends := r.ask(&kmsg.OffsetForLeaderEpochRequest{Version: 3, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: tp.Name, Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)},
	}}).(*kmsg.OffsetForLeaderEpochResponse)
	if p, took := ends.Topics[0].Partitions[0], time.Since(began); p.ErrorCode != codeNotLeaderOrFollower || took < unsurePause {
		t.Errorf("OffsetForLeaderEpoch is answered after %v: %+v", took, p)
	}
	find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"}
	if got := r.ask(find).(*kmsg.FindCoordinatorResponse); got.ErrorCode != codeNone || got.NodeID != group.CoordinatorOf([]int32{1, 2}, "/", "g") {
		t.Errorf("FindCoordinator: %+v", got)
	}
	if took := time.Since(began); took < 2*unsurePause {
		t.Errorf("two answers that clients repeat at once have taken %v", took)
	}
	if got := r.ask(&kmsg.DescribeClusterRequest{EndpointType: endpointBrokers}).(*kmsg.DescribeClusterResponse); got.ControllerID != 1 {
		t.Errorf("DescribeCluster: %+v", got)
	}
	meta := r.ask(metadataRequest(12, false, tp.Name)).(*kmsg.MetadataResponse)
	if p := meta.Topics[0].Partitions[0]; len(meta.Brokers) != 3 || len(p.Replicas) != 3 || !slices.Equal(p.ISR, []int32{p.Leader}) || p.Leader == 0 {
		t.Errorf("Metadata names the brokers %+v and the partition %+v", meta.Brokers, p)
	}
	if resp := r.ask(&kmsg.InitProducerIDRequest{Version: 1}).(*kmsg.InitProducerIDResponse); resp.ErrorCode != codeCoordinatorLoadInProgress {
		t.Errorf("InitProducerId v1 gets %+v", resp)
	}
	r.send(&kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
	r.expectClosed()
}

func TestNodeThatIsCutOffRefusesAShareFetch(t *testing.T) {
	cutOff := func(o *Options) { o.Successors = func() []int32 { return []int32{7} } }
	withShares(t, cutOff, func(t *testing.T, b *broker) {
		member, began := b.dial().sharer("g", b.declare("jobs")), time.Now()
		if member.gets(1, "error 6"); time.Since(began) < unsurePause {
			t.Errorf("the refusal has taken only %v", time.Since(began))
		}
	})
}
