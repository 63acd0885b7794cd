package main

var amqp091Excluded = map[string]string{
	"TestIntegrationConsumeFlow":                          "it crashes when channel.flow(false) is no error: RabbitMQ refuses it, Polylog serves it",
	"TestConnectionRecoverySkipAndContinueNoInfiniteLoop": "the client hangs if its refused call takes the answer to the channel's reopening",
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

var rabbitHoleKnown = map[string]string{
	"PUT /parameters/shovel/{vhost}/{name}: declares a shovel using AMQP 1.0 protocol": "links do not speak AMQP 1.0",
	"feature flags: lists deprecated feature flags":                                    "it wants the list not to be empty",
}
