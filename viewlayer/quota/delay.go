package quota

import (
	"sync"
	"sync/atomic"
	"time"
)

// A restore loses recent queues and bindings. The broker cannot know what a running consumer
// expects until it reconnects, so publishers can be made to wait for that.

// publishDelay blocks all publishers of a node once. It begins with the first publish, because the
// clients may be redirected long after the node has started.
type publishDelay struct {
	isOver atomic.Bool
	begin  sync.Once
	until  time.Duration // a time of Table.now
}

// PublishDelay is Table.PublishDelay for the meter's table.
func (m *Meter) PublishDelay() time.Duration {
	if m == nil {
		return 0
	}
	return m.table.PublishDelay()
}

// PublishDelay returns how long a publish must wait before it is routed and stored.
func (t *Table) PublishDelay() time.Duration {
	if t == nil || t.opts.PublishDelay == nil || t.delay.isOver.Load() {
		return 0
	}
	d := &t.delay
	d.begin.Do(func() { d.until = t.now() + t.opts.PublishDelay() })
	if left := d.until - t.now(); left > 0 {
		return left
	}
	d.isOver.Store(true)
	return 0
}
