package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Many failures are brief: a node loses its majority, stops, times out or hands a group over.
// Clients expect only a few error codes from each request, and give up permanently on any other,
// even if Kafka calls it retriable. Each request therefore has a rule, which is based on the source
// code of librdkafka, the Java client, franz-go, Sarama and kafkajs.

// outageCodes lists the codes in errors.go that mean a temporary failure.
var outageCodes = []int16{
	codeNotLeaderOrFollower, codeRequestTimedOut, codeNotEnoughReplicas, codeKafkaStorageError, codeCoordinatorNotAvailable, codeNotCoordinator,
}

// outageRule says how a request reports a temporary failure.
type outageRule struct {
	// codes lists the codes after which clients retry the request. Any outage code that is not listed
	// is replaced by the first. The list is empty for a request that needs no other node.
	codes []int16
	// isHeld makes the request wait for a majority first. librdkafka's admin client never retries,
	// whatever the code.
	isHeld bool
}

func (r outageRule) held() outageRule { return outageRule{r.codes, true} }

var (
	// Producers retry after all of these codes. After REQUEST_TIMED_OUT, the batch may be stored.
	produceRule = outageRule{codes: []int16{codeNotEnoughReplicas, codeNotLeaderOrFollower, codeRequestTimedOut, codeKafkaStorageError}}
	// The Java consumer throws on any other code from Fetch, and librdkafka resets its position on any
	// other code from ListOffsets.
	leaderRule = outageRule{codes: []int16{codeNotLeaderOrFollower, codeKafkaStorageError}}
	// kafkajs asks for metadata again only after this code.
	metadataRule = outageRule{codes: []int16{codeLeaderNotAvailable}}
	// Java's consumer throws on COORDINATOR_LOAD_IN_PROGRESS from Heartbeat and SyncGroup.
	coordinatorRule = outageRule{codes: []int16{codeCoordinatorNotAvailable, codeNotCoordinator}}
	// librdkafka retries OffsetFetch only after the first code, and otherwise keeps its partitions but
	// reads nothing. So every node responds, and NOT_COORDINATOR is sent only to requests that name a
	// member, which librdkafka's do not.
	loadingRule = outageRule{codes: []int16{codeCoordinatorLoadInProgress, codeNotCoordinator}}
	// A change that may have been made gets REQUEST_TIMED_OUT, because a retry could fail on the first
	// attempt's result. A full disk is no reason to look for another controller.
	controllerRule = outageRule{codes: []int16{codeNotController, codeRequestTimedOut, codeKafkaStorageError}, isHeld: true}
	localRule      = outageRule{}
)

// outageRules has a row for each request that is supported.
var outageRules = map[kmsg.Key]outageRule{
	kmsg.Produce:  produceRule,
	kmsg.Metadata: metadataRule,

	kmsg.Fetch:                leaderRule,
	kmsg.ListOffsets:          leaderRule,
	kmsg.OffsetForLeaderEpoch: leaderRule,
	kmsg.ShareFetch:           leaderRule,
	kmsg.ShareAcknowledge:     leaderRule,
	kmsg.DescribeQuorum:       leaderRule,
	kmsg.DeleteRecords:        leaderRule.held(),
	kmsg.DescribeProducers:    leaderRule.held(),
	kmsg.WriteTxnMarkers:      leaderRule.held(),

	kmsg.OffsetFetch: loadingRule,

	kmsg.FindCoordinator:           coordinatorRule,
	kmsg.JoinGroup:                 coordinatorRule,
	kmsg.SyncGroup:                 coordinatorRule,
	kmsg.Heartbeat:                 coordinatorRule,
	kmsg.LeaveGroup:                coordinatorRule,
	kmsg.OffsetCommit:              coordinatorRule,
	kmsg.ConsumerGroupHeartbeat:    coordinatorRule,
	kmsg.ShareGroupHeartbeat:       coordinatorRule,
	kmsg.InitProducerID:            coordinatorRule,
	kmsg.AddPartitionsToTxn:        coordinatorRule,
	kmsg.AddOffsetsToTxn:           coordinatorRule,
	kmsg.TxnOffsetCommit:           coordinatorRule,
	kmsg.EndTxn:                    coordinatorRule,
	kmsg.ListGroups:                coordinatorRule,
	kmsg.DescribeGroups:            coordinatorRule.held(),
	kmsg.ConsumerGroupDescribe:     coordinatorRule.held(),
	kmsg.ShareGroupDescribe:        coordinatorRule.held(),
	kmsg.DeleteGroups:              coordinatorRule.held(),
	kmsg.OffsetDelete:              coordinatorRule.held(),
	kmsg.DescribeShareGroupOffsets: coordinatorRule.held(),
	kmsg.AlterShareGroupOffsets:    coordinatorRule.held(),
	kmsg.DeleteShareGroupOffsets:   coordinatorRule.held(),
	kmsg.DescribeTransactions:      coordinatorRule.held(),
	kmsg.ListTransactions:          coordinatorRule.held(),

	kmsg.CreateTopics:              controllerRule,
	kmsg.DeleteTopics:              controllerRule,
	kmsg.CreatePartitions:          controllerRule,
	kmsg.AlterPartitionAssignments: controllerRule,
	kmsg.AlterConfigs:              controllerRule,
	kmsg.IncrementalAlterConfigs:   controllerRule,
	kmsg.CreateACLs:                controllerRule,
	kmsg.DeleteACLs:                controllerRule,
	kmsg.DescribeClientQuotas:      controllerRule,
	kmsg.AlterClientQuotas:         controllerRule,
	kmsg.AlterUserSCRAMCredentials: controllerRule,

	kmsg.ApiVersions:                  localRule,
	kmsg.SASLHandshake:                localRule,
	kmsg.SASLAuthenticate:             localRule,
	kmsg.DescribeCluster:              localRule,
	kmsg.DescribeTopicPartitions:      localRule,
	kmsg.DescribeConfigs:              localRule,
	kmsg.ListConfigResources:          localRule,
	kmsg.DescribeLogDirs:              localRule,
	kmsg.DescribeACLs:                 localRule,
	kmsg.DescribeUserSCRAMCredentials: localRule,
	kmsg.ElectLeaders:                 localRule,
	kmsg.ListPartitionReassignments:   localRule,
	kmsg.UpdateFeatures:               localRule,
}

func (r outageRule) code(err error) int16 {
	c := code(err)
	if len(r.codes) > 0 && slices.Contains(outageCodes, c) && !slices.Contains(r.codes, c) {
		return r.codes[0]
	}
	return c
}

func (c *call) code(err error) int16 {
	if err == nil {
		return codeNone
	}
	return c.outageRule().code(err)
}

// outageRule returns the request's row, or one of two exceptions.
func (c *call) outageRule() outageRule {
	switch req := c.req.(type) {
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID == nil { // the producer has no coordinator to look for
			return loadingRule
		}
	case *kmsg.OffsetFetchRequest:
		// The Java client and Sarama would keep retrying a node that reports that it is loading, for as
		// long as it is partitioned.
		if c.server.isCutOff() && !c.conn.isLibrdkafka() {
			return coordinatorRule
		}
	}
	return outageRules[kmsg.Key(c.api.key)]
}

// holdPause is the interval between checks for a majority.
const holdPause = 50 * time.Millisecond

// hold waits for a majority if the request's rule says so. The connection is not read meanwhile, so
// its requests keep their order. Consecutive requests share one wait, or the later ones would run
// long after their client has given up.
func (c *call) hold() {
	s := c.server
	if !s.isClustered() || !outageRules[kmsg.Key(c.api.key)].isHeld || s.opts.Store.Available() == nil {
		return
	}
	now, limit := time.Now(), s.opts.holdLimit
	if now.After(c.conn.heldUntil.Add(limit)) {
		c.conn.heldUntil = now.Add(limit)
	}
	wait := c.conn.heldUntil.Sub(now)
	if req, ok := c.req.(kmsg.TimeoutRequest); ok && req.Timeout() > 0 {
		wait = min(wait, time.Duration(req.Timeout())*time.Millisecond)
	}
	for s.opts.Store.Available() != nil && time.Since(now) < wait {
		if !c.sleep(holdPause) {
			return
		}
	}
}
