package amqp10

import (
	"sync"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

func startWithLittleMemory(t *testing.T) *broker {
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Memory: budget.New(2 << 20)})
	b.declare("q", nil)
	return b
}

// The size of a message is unknown until its last frame, so senders hold memory while they wait for
// more.
func TestLargeMessagesTakeTurnsInASmallBudget(t *testing.T) {
	t.Parallel()
	b := startWithLittleMemory(t)
	var senders sync.WaitGroup
	for range 6 {
		l := b.sender(b.session(), "q")
		senders.Go(func() {
			if err := l.Send(b.ctx, amqp.NewMessage(make([]byte, 1<<20)), nil); err != nil {
				t.Error(err)
			}
		})
	}
	senders.Wait()
	b.ready("q", 6)
}

func TestStalledSenderIsEvictedWhenAnotherWaitsForItsMemory(t *testing.T) {
	t.Parallel()
	b := startWithLittleMemory(t)
	memory, stalled := b.store.Memory(), b.peer()
	stalled.attachSender(0, targetAt("q"))
	for range 10 {
		stalled.transfer(wire.Transfer{More: true}, make([]byte, 100_000))
	}
	seed.Await(t, "the half message counts", func() bool { return memory.Stats().Used[budget.Incoming] >= 3_000_000 })
	l, sent := b.sender(b.session(), "q"), make(chan error)
	go func() { sent <- l.Send(b.ctx, amqp.NewMessage(make([]byte, 1<<20)), nil) }()
	seed.Await(t, "the other sender waits", func() bool { return memory.Stats().Waiting > 0 })
	seed.Await(t, "a client is evicted", func() bool {
		memory.Sweep(time.Second, 2*time.Second)
		return memory.Stats().Evictions > 0
	})
	stalled.reported(expect[*wire.Close](stalled).Error, wire.ResourceLimitExceeded)
	b.check(<-sent)
}
