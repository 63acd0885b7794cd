package group_test

import (
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// The coordinator would carry on without a method that is renamed.
var _ group.ManyShares = (*queue.View)(nil)
