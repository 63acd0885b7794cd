//go:build !quick

package topic_test

import (
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The catalog would carry on without a method that is renamed.
var _ topic.QueueView = (*queue.View)(nil)
