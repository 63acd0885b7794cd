package queue

import "github.com/polylog-broker/polylog/viewlayer/topic"

// The package stores its state in these keys and shards:
//
//	q/<topic id><partition>  the cursor: the offset after the last one taken; absent: 0
//	e/<node>                 the node's epoch, unless its cluster counts epochs
//	c/<node>                 the last such epoch that shut down cleanly
//	d/<topic id><partition>  after a crash or cutover, lower offsets count as redelivered
//	b/<topic id>             the node and epoch to which the queue is bound, if any
//	u/<topic id><epoch><serial><node>  a consumer (consumer_entry.go)
//	n/<topic id>             1 (auto-delete), 2 (only streamed) or 0, then the newest consumer's key
//	x/<topic id>             the key of the queue's exclusive consumer, if any
//	used/<topic id>          with x-expires: changes with every declaration, Get and redrive
//	used/<topic id>redriven  the queue has not been empty since a redrive, and does not expire
//	used/<topic id>polled    a worker has used the queue by Get (take_polled.go)
//	used/<topic id>undelayed  no record was delayed since an if-empty deletion began
//	workers/<topic id>       whether a topic that is no queue still has workers (topic_workers.go)
//	parked/<topic id>        the shard of dead letters that wait for a target (deadletter_parked.go)
//	annotated/<topic id><partition><offset>  a field table: the annotations of a requeued message
//	ticket/<topic id>        a counter, once consumers have priorities or only one is active
//	retry/<topic id><delay>  the shard of the messages that wait so many ms for a retry
//	replay/<topic id>        changes with every replay, which stops a sweep that is in progress
//	pause/<topic id>         why the queue delivers no new messages (pause.go), if it is paused
//	fence/<topic id>         changes to stop the range claims in flight (take_range.go)
//	rotation/<topic id>      the node that took last, while several have consumers (node_rotation.go)
//	recall/<topic id><node>...  asks the node to requeue its preclaimed messages (take_recall.go)
//	deal/...                 the dispatch config, and each consumer's registration (take_onappend.go)
//	share/<topic id><group>  the id of a share, which stands for the topic's id in the keys above
//	share-began/<share id>   the share's start offsets, in case its topic is adopted (share_carry.go)
//	share-closing/<share id> an adoption is reading the share's progress (share_closing.go)
//	share-dead/<share id>    the shard that lists a share's dead-lettered records (share_dead.go)
//	share-id/<share id>      the name of its share/ key; kept until a sweep removes its other keys
//	undelivered/<topic id>   the topic is a vhost's queue __undelivered
//	undelivered-from/<topic id>  messages from the topic are kept: a changing number, and the vhost
//	topic __claims           the index topic, whose records package internal/claims reads and writes

// ofTopic returns the key that consists of a prefix and a topic's id.
func ofTopic(prefix string, id topic.ID) string { return prefix + string(id[:]) }
