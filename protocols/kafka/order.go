package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka begins a request when it has answered the one before, and clients that send without waiting
// rely on that. A connection here does the same, except where no client can tell the difference:
// consecutive reads overlap, and consecutive writes share their commits.

// requestKind says beside which earlier requests of its connection a request may run.
type requestKind uint8

const (
	// exclusiveRequest runs alone. It is the kind of every request that kindOf does not list.
	exclusiveRequest requestKind = iota
	// readRequest runs beside other reads. librdkafka sends a ListOffsets for each partition, and in
	// a cluster each would otherwise wait for a round trip of its own.
	readRequest
	// writeRequest runs beside other writes, which connection.submit commits in their order.
	writeRequest
)

func kindOf(key kmsg.Key) requestKind {
	switch key {
	case kmsg.Produce, kmsg.OffsetCommit:
		return writeRequest
	case kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.OffsetFetch, kmsg.FindCoordinator, kmsg.ApiVersions,
		kmsg.DescribeGroups, kmsg.ListGroups, kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe, kmsg.DescribeShareGroupOffsets,
		kmsg.DescribeProducers, kmsg.DescribeTransactions, kmsg.ListTransactions, kmsg.DescribeConfigs, kmsg.DescribeLogDirs,
		kmsg.DescribeClientQuotas, kmsg.DescribeCluster, kmsg.DescribeQuorum, kmsg.DescribeTopicPartitions,
		kmsg.Heartbeat, // It only renews a session, which a slow read must not cost the member.
		kmsg.Metadata:  // It may create topics, but Kafka does that in the background too.
		return readRequest
	}
	return exclusiveRequest
}

// awaitsOthers reports whether the answer may wait for other clients. Such a request has taken
// effect when its handler returns, and holds up nothing after that.
func awaitsOthers(key kmsg.Key) bool {
	return key == kmsg.Fetch || key == kmsg.ShareFetch || key == kmsg.JoinGroup || key == kmsg.SyncGroup
}

// readsRecords reports whether the request depends on which records are readable.
func readsRecords(key kmsg.Key) bool {
	return key == kmsg.Fetch || key == kmsg.ShareFetch || key == kmsg.ListOffsets || key == kmsg.DeleteRecords
}

// running describes the requests of a connection that have begun and have no answer yet. They are
// all of one kind. connection.mu guards the fields.
type running struct {
	kind  requestKind
	count int
	// unconfirmed is the last transaction with records that were produced with acks=0. They become
	// readable only when they are durable, and no answer has waited for that.
	unconfirmed uint64
}

// awaitTurn returns when the call may begin, or with the cause of the connection's end.
func (c *connection) awaitTurn(cl *call) error {
	key, r := kmsg.Key(cl.api.key), &c.running
	kind := kindOf(key)
	c.mu.Lock()
	for r.count > 0 && (kind != r.kind || kind == exclusiveRequest) {
		c.mu.Unlock()
		select {
		case <-c.room:
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
		c.mu.Lock()
	}
	if !awaitsOthers(key) {
		r.kind, r.count, cl.isRunning = kind, r.count+1, true
	}
	var unconfirmed uint64
	if readsRecords(key) {
		unconfirmed, r.unconfirmed = r.unconfirmed, 0
	}
	c.mu.Unlock()
	if store := c.server.opts.Store; unconfirmed > store.DurableSeq() {
		// The error is dropped, because acks=0 does not promise that the records are stored.
		_ = store.AwaitDurable(c.ctx)
	}
	return nil
}

// endTurn lets the requests behind an answered call begin. The caller holds connection.mu.
func (c *connection) endTurn(cl *call) {
	if !cl.isRunning {
		return
	}
	r := &c.running
	r.unconfirmed = max(r.unconfirmed, cl.unconfirmed)
	if r.count--; r.count == 0 {
		wake(c.room)
	}
}
