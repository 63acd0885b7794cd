package tidy

import "testing"

// deliveryCalls keep operations on queues from composing their own barriers, and from returning
// messages without closing the desk.
var deliveryCalls = []callRule{
	{"viewlayer/queue", []string{"stopDealing", "deliverDealt", "handDealt", "returnRefused"}, []string{
		"viewlayer/queue/take_quiesce.go", "viewlayer/queue/take_onappend.go", "viewlayer/queue/take_assigned.go",
	}, "Queue.quiesce"},
	{"viewlayer/queue", []string{"closeDesk"}, []string{
		"viewlayer/queue/index_writer.go", "viewlayer/queue/take_onappend.go",
	}, "entryWriter.appendOps"},
	// The other three files load records that are in the index already.
	{"viewlayer/queue", []string{"makeAvailable"}, []string{
		"viewlayer/queue/index_requeue.go", "viewlayer/queue/node_follow.go", "viewlayer/queue/node_reap.go", "viewlayer/queue/delete_purge.go",
	}, "entryWriter.planReturn"},
}

func TestDeliveryHasOneBarrier(t *testing.T) {
	checkTree(t, func(s *source) []string { return forbiddenCalls(s, deliveryCalls) })
}
