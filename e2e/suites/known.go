package main

// The reasons why tests fail.
const (
	noManagement = "the test closes connections through RabbitMQ's management API at port 15672, which is not there yet"
)

// amqp091Excluded crash the test process.
var amqp091Excluded = []string{"TestIntegrationConsumeFlow"}

const amqp091WhyExcluded = "it crashes when channel.flow(false) is no error: RabbitMQ refuses it, Polylog serves it"

var amqp091Known = map[string]string{
	"TestConnectionRecoveryPublish":                                    noManagement,
	"TestConnectionRecoveryConsume":                                    noManagement,
	"TestConnectionRecoveryCustomSASLPlainAuth":                        noManagement,
	"TestConnectionRecoveryChannelIDReservation":                       noManagement,
	"TestConnectionRecoveryLifeCycleNotifyStateChange":                 noManagement,
	"TestConnectionRecoveryCancelInterrupt":                            noManagement,
	"TestConnectionRecoveryExclusiveQueue":                             noManagement,
	"TestConnectionRecoveryDeletedQueueSkip":                           noManagement,
	"TestConnectionRecoveryTopologyOnlyTransient":                      noManagement,
	"TestConnectionRecoveryMultiChannelTopology":                       noManagement,
	"TestConnectionRecoveryTopologyAllEnabled":                         noManagement,
	"TestConnectionRecoveryTopologyDisabled":                           noManagement,
	"TestConnectionRecoveryExhaustionDoesNotPanic":                     noManagement,
	"TestConnectionRecoveryAutoDeleteTopologyForgotten":                noManagement,
	"TestConnectionRecoveryAutoDeleteExchangeCascade":                  noManagement,
	"TestConnectionRecoverySkipAndContinue":                            noManagement,
	"TestConnectionRecoveryConsumerNotForgottenAfterFailedResubscribe": noManagement,
}

const (
	wantsDocker  = "it starts and stops brokers with docker compose"
	wantsCluster = "it wants several brokers"
)

var saramaKnown = map[string]string{
	"TestFuncAdminDescribeLogDirs":             wantsCluster,
	"TestFuncTxnProduceWithBrokerFailure":      wantsDocker,
	"TestFuncAdminListConsumerGroupOffsets":    wantsDocker,
	"TestFuncIdempotentBufferedSequence":       wantsDocker,
	"TestFuncAdminAlterPartitionReassignments": wantsCluster,
	"TestConsumerFetchFollowerFailover":        wantsCluster,
}

// saramaKnownOfPeer are those that a single Kafka fails.
var saramaKnownOfPeer = map[string]string{
	"TestFuncAdminListConsumerGroupOffsets":    wantsDocker,
	"TestFuncTxnProduceWithBrokerFailure":      wantsDocker,
	"TestFuncIdempotentBufferedSequence":       wantsDocker,
	"TestFuncAdminDescribeLogDirs":             wantsCluster,
	"TestFuncAdminAlterPartitionReassignments": wantsCluster,
	"TestConsumerFetchFollowerFailover":        wantsCluster,
}
